//! Flushing, migrating and replacing the catalog file, and storing its checksums. Every call here blocks.
//!
//! A new file is built under another name, verified, renamed, and its directory synced. So a crash
//! leaves the old file or the new one, and the log is never purged for a file that could still vanish.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use dulse_shared::disk::{PinnedPath, fsync_dir, parent};
use parking_lot::RwLockUpgradableReadGuard;
use tokio_util::sync::CancellationToken;

use super::{
    checksum_file::ChecksumFile,
    corruption::corrupt,
    database::{CatalogFile, checksums_path},
    disk_file::DiskFile,
    file::{Format, Header, Writer},
    merge::UnflushedRows,
    rows::Catalog,
    state::State,
    view::View,
};
use crate::storage::full_disk::FullDisk;

impl Catalog {
    /// Flushes like `flush_on`, but fails on a full disk instead of waiting.
    #[cfg(test)]
    pub(crate) fn flush(&self) -> io::Result<u64> {
        self.flush_on(&FullDisk::default())
    }

    /// Writes the unflushed rows durably, and waits for space if the disk is full. Returns the last log entry
    /// that the file includes.
    pub(crate) fn flush_on(&self, full_disk: &FullDisk) -> io::Result<u64> {
        let _writing = self.0.writing.lock();
        let copy = |state: &State| (state.all_changed(), state.applied);
        self.read(copy, |(changed, applied), view| {
            if applied == view.header.applied {
                return Ok(applied);
            }
            if let Some(file) = &view.file {
                file.retries.enable(full_disk);
                let mut view = view.clone();
                if view.table.is_none() {
                    view.header.format = self.0.state.read().format;
                }
                let flushed = update(&view, applied, &changed)?;
                self.0.state.write().advance(flushed);
            } else {
                let create =
                    || self.install(self.stage(applied, |writer| write_all(writer, &changed))?);
                full_disk.retry(create)?;
            }
            Ok(applied)
        })
    }

    /// Whether the file's page checksums should be stored anew. Each flush then adds its own.
    pub(crate) fn needs_checksums_stored(&self) -> bool {
        let state = self.0.state.read();
        state.may_store_checksums
            && state.damage.is_none()
            && state.view.checksums().is_some_and(|checksums| checksums.needs_storing())
    }

    pub(crate) fn store_checksums(&self) -> io::Result<()> {
        let _writing = self.0.writing.lock();
        self.check_dir()?;
        let Some(checksums) = self.0.state.read().view.checksums().cloned() else { return Ok(()) };
        let path = checksums_path(&self.0.path);
        checksums.store(ChecksumFile::new(DiskFile::open(&path, true)?))?;
        fsync_dir(parent(&path))
    }

    pub(crate) fn needs_migration(&self) -> bool {
        let state = self.0.state.read();
        state.damage.is_none()
            && state.view.file.is_some()
            && state.view.header.format < state.format
    }

    /// Rewrites the file in the format of the cluster's feature level. Reads and commits continue
    /// meanwhile.
    pub(crate) fn migrate(&self, stop: &CancellationToken) -> io::Result<()> {
        let _writing = self.0.writing.lock();
        self.read(
            |_| (),
            |(), view| {
                if view.file.is_some() && view.header.format == Format::Plain {
                    CatalogFile::open_shadow(&self.0.path, None)?.verify_pages()?;
                }
                let shadow = self.shadow_of(view)?;
                self.install(self.stage(view.header.applied, |writer| {
                    shadow.for_each(|key, row| unless_stopped(stop).and(writer.set(key, Some(row))))
                })?)
            },
        )
    }

    /// Opens a second view of the same state as `view`, which bypasses the serving cache. The
    /// caller must hold `writing`.
    pub(super) fn shadow_of(&self, view: &View) -> io::Result<View> {
        if view.file.is_none() {
            return Ok(View::default());
        }
        let shadow = View::of(CatalogFile::open_shadow(&self.0.path, view.checksums().cloned())?)?;
        if shadow.header != view.header {
            return Err(corrupt("the catalog file's header does not match the last one written"));
        }
        Ok(shadow)
    }

    /// Builds and verifies a new file beside the current one. The caller must hold `writing`.
    pub(super) fn stage(
        &self,
        applied: u64,
        fill: impl FnOnce(&mut Writer) -> io::Result<()>,
    ) -> io::Result<View> {
        self.check_dir()?;
        remove_staged(&self.0.path)?;
        let header = Header { format: self.0.state.read().format, applied, ..Header::default() };
        let staged = CatalogFile::open(&staged_path(&self.0.path)).and_then(|file| {
            file.write(header, fill)?;
            let view = View::of(file)?;
            view.for_each(|_, _| Ok(()))?;
            Ok(view)
        });
        staged.or_else(|error| remove_staged(&self.0.path).and(Err(error)))
    }

    /// Makes the staged file the current one. The caller must hold `writing`.
    pub(super) fn install(&self, staged: View) -> io::Result<()> {
        let path = &self.0.path;
        self.check_dir()?;
        fs::rename(staged_path(path), path)?;
        let synced = fsync_dir(parent(path)).and_then(|()| self.check_dir());
        let mut state = self.0.state.write();
        if let Err(error) = &synced {
            self.mark_damaged(&mut state, format!("cannot sync the catalog's directory: {error}"));
        }
        state.generation += 1;
        let replaced = state.advance(staged);
        // Closing a file takes a sync, which readers should not wait for.
        drop(state);
        if let Some(checksums) = replaced.checksums() {
            checksums.stop_storing();
        }
        drop(replaced);
        synced
    }

    /// Fails if the catalog's directory has been replaced, so that no file is created in the mount
    /// point of a disk that has gone.
    fn check_dir(&self) -> io::Result<()> {
        self.0.dir.iter().try_for_each(PinnedPath::check)
    }

    /// Applies the backlog of undecided entries after the file was replaced, and returns the
    /// catalog to service.
    pub(super) fn resume(&self) -> io::Result<()> {
        loop {
            let state = self.0.state.upgradable_read();
            if state.applied < state.salvage_entry {
                return Err(io::Error::other(
                    "cannot install the S3 catalog received from another master: it predates the \
                     latest catalog repair",
                ));
            }
            let next = state.backlog.front().filter(|(entry, _)| *entry > state.applied);
            let decided = next.map(|(entry, commits)| state.decide(*entry, commits)).transpose()?;
            let mut state = RwLockUpgradableReadGuard::upgrade(state);
            let Some((entry, _)) = state.backlog.pop_front() else {
                state.damage = None;
                return Ok(());
            };
            if let Some((held, changes)) = decided {
                state.publish(entry, &held, changes);
            }
        }
    }
}

/// Commits changes to the file whose latest state is `view`.
pub(super) fn update(view: &View, applied: u64, changed: &UnflushedRows) -> io::Result<View> {
    let file = view.file.clone().ok_or(io::ErrorKind::NotFound)?;
    // Verify each key's lookup first: a write misdirected by a corrupt key would leave the old row
    // in place.
    changed.iter().try_for_each(|(key, _)| view.row(key).map(drop))?;
    file.write(Header { applied, ..view.header }, |writer| write_all(writer, changed))?;
    View::of(file)
}

fn write_all(writer: &mut Writer, changed: &UnflushedRows) -> io::Result<()> {
    changed.iter().try_for_each(|(key, row)| writer.set(key, row.as_ref()))
}

pub(super) fn unless_stopped(stop: &CancellationToken) -> io::Result<()> {
    if stop.is_cancelled() { Err(io::ErrorKind::Interrupted.into()) } else { Ok(()) }
}

fn staged_path(path: &Path) -> PathBuf {
    path.with_added_extension("new")
}

/// Removes the staged file, if any, that an interrupted replacement of the file at `path` left
/// behind.
pub(super) fn remove_staged(path: &Path) -> io::Result<()> {
    match fs::remove_file(staged_path(path)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

#[cfg(test)]
mod tests {
    use dulse_shared::wire::Commit;

    use super::*;
    use crate::catalog::CATALOG_FILE;

    #[test]
    fn a_new_file_counts_as_flushed_only_once_its_directory_is_synced() {
        let dir = tempfile::tempdir().unwrap();
        // The path leads through a link that the rename replaces, so only a sync after it fails.
        let link = dir.path().join(CATALOG_FILE);
        fs::create_dir(dir.path().join("inner")).unwrap();
        std::os::unix::fs::symlink("inner", &link).unwrap();
        let catalog = Catalog::new(link.join("..").join(CATALOG_FILE), View::default());
        let rows = vec![("key".into(), Some("value".into()))];
        catalog.apply(1, &[Commit { rows, ..Commit::default() }]).unwrap();

        assert_eq!(catalog.flush().unwrap_err().kind(), io::ErrorKind::NotADirectory);
        assert!(link.is_file());
        let retried = catalog.flush().unwrap_err();
        assert!(retried.to_string().contains("cannot sync the catalog's directory"), "{retried}");
    }
}
