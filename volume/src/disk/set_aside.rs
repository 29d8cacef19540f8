//! Replicas that are kept for an operator, each in its own directory under `set-aside/`. Nothing
//! purges them.
//!
//! The files keep their names, so that `dulse export` reads them. The location of the `.dat`
//! decides whether a replica is set aside: that file leaves the data directory first and returns
//! last. After a crash, the next start moves the remaining files.

use std::{
    io,
    path::{Path, PathBuf},
};

use dulse_protocol::replicas::{ReplicaContents, SetAsideReplica};

use super::{DataDir, Disk, VolumeName, read_small_file, trash::COMPANIONS, write_file};

const DIRECTORY: &str = "set-aside";
const CONTENTS_FILE: &str = "contents.json";

#[derive(Clone, Copy)]
pub(crate) struct SetAside<'a> {
    dir: &'a DataDir,
}

/// One replica that is set aside.
pub(crate) struct Entry {
    pub(crate) name: String,
    pub(crate) volume: VolumeName,
    path: PathBuf,
}

impl<'a> SetAside<'a> {
    pub(crate) fn of(dir: &'a DataDir) -> Self {
        Self { dir }
    }

    fn disk(&self) -> &dyn Disk {
        &**self.dir.files()
    }

    /// Durably moves a volume's files into a new directory under `set-aside/`, and returns its
    /// path.
    pub(crate) fn take(
        &self,
        volume: &VolumeName,
        contents: ReplicaContents,
        now_ns: u64,
    ) -> io::Result<PathBuf> {
        let disk = self.disk();
        let home = self.dir.path();
        let path = home.join(DIRECTORY).join(format!("{}.{}", volume.id, now_ns / 1_000_000));
        if disk.is_there(&volume.dat(&path))? {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        // An earlier attempt may have moved the `.dat` already.
        if disk.is_there(&volume.dat(home))? {
            disk.create_dir(&path)?;
            write_file(disk, &path.join(CONTENTS_FILE), &serde_json::to_vec(&contents)?)?;
            self.move_files(volume, &["dat"], home, &path)?;
        }
        self.finish_moves().map(|()| path)
    }

    /// Completes the moves that a crash or an error interrupted.
    pub(crate) fn finish_moves(&self) -> io::Result<()> {
        for Entry { volume, path, .. } in self.entries()?.iter().rev() {
            if !self.disk().is_there(&volume.dat(self.dir.path()))? {
                self.move_files(volume, &COMPANIONS, self.dir.path(), path)?;
            }
        }
        Ok(())
    }

    /// Returns a replica to the data directory, which must have no files of its volume.
    pub(crate) fn put_back(&self, entry: &Entry) -> io::Result<()> {
        self.move_files(&entry.volume, &COMPANIONS, &entry.path, self.dir.path())?;
        self.move_files(&entry.volume, &["dat"], &entry.path, self.dir.path())?;
        self.remove_directory(entry);
        Ok(())
    }

    pub(crate) fn trash(&self, entry: &Entry, now_ns: u64) -> io::Result<()> {
        let space = self.dir.space();
        space.move_to_trash(|trash| {
            trash.for_files_in(&entry.path).take_volume(&entry.volume, now_ns)
        })?;
        self.remove_directory(entry);
        Ok(())
    }

    /// Lists the replicas that are set aside. Those of one volume are listed oldest first.
    pub(crate) fn entries(&self) -> io::Result<Vec<Entry>> {
        let root = self.dir.path().join(DIRECTORY);
        let mut entries = Vec::new();
        if !self.disk().is_there(&root)? {
            return Ok(entries);
        }
        for found in self.disk().list(&root)?.into_iter().filter(|found| found.is_dir) {
            let path = root.join(&found.name);
            let files = self.disk().list(&path)?;
            let volume = files.iter().find_map(|file| VolumeName::parse_dat(&file.name));
            entries.extend(volume.map(|volume| Entry { name: found.name, volume, path }));
        }
        Ok(entries)
    }

    /// Describes a set-aside replica for the masters. If its `contents.json` is unreadable, default
    /// contents are reported.
    pub(crate) fn report(&self, Entry { name, volume, path }: Entry) -> SetAsideReplica {
        let stored = read_small_file(self.disk(), &path.join(CONTENTS_FILE)).ok().flatten();
        let contents =
            stored.and_then(|json| serde_json::from_slice(&json).ok()).unwrap_or_default();
        SetAsideReplica { volume: volume.id, name, path: path.display().to_string(), contents }
    }

    /// Durably moves the volume's files with these suffixes. A file that is missing, or already
    /// exists in `to`, is skipped.
    fn move_files(
        &self,
        volume: &VolumeName,
        suffixes: &[&str],
        from: &Path,
        to: &Path,
    ) -> io::Result<()> {
        let disk = self.disk();
        for file in suffixes.iter().map(|suffix| volume.with_suffix(suffix)) {
            if disk.is_there(&from.join(&file))? && !disk.is_there(&to.join(&file))? {
                disk.rename(&from.join(&file), &to.join(&file))?;
                disk.sync_dir(to)?;
                disk.sync_dir(from)?;
            }
        }
        Ok(())
    }

    /// Removes the entry's emptied directory. A failure is only logged, because a directory without
    /// a `.dat` is ignored.
    fn remove_directory(&self, entry: &Entry) {
        let removed = self.disk().remove(&entry.path.join(CONTENTS_FILE));
        if let Err(error) = removed.and_then(|()| std::fs::remove_dir(&entry.path)) {
            tracing::warn!("cannot remove {}: {error}", entry.path.display());
        }
    }
}
