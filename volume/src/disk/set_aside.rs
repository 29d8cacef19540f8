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

use dulse_shared::wire::replicas::{Differences, ReplicaContents, SetAsideReplica};

use super::{
    DataDir, Disk, VolumeName, durable_replace, read_small_file, trash::COMPANIONS, write_file,
};

const DIRECTORY: &str = "set-aside";
const CONTENTS_FILE: &str = "contents.json";
/// The file with the [`Differences`] of a second copy, from feature level 7 on.
const DIFFERENCES_FILE: &str = "differences.json";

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
        // Another volume may lack its `.dat` because a new replica of it is being created.
        self.finish_moves_of(|other| other.id == volume.id).map(|()| path)
    }

    /// Records how the second copy that was set aside in `path` differs from its volume. `list` is
    /// the text for operators. Without this record, the copy counts as one that may differ.
    pub(crate) fn record_differences(
        &self,
        path: &Path,
        differences: &Differences,
        list: &str,
    ) -> io::Result<()> {
        let disk = self.disk();
        // An empty list means that nothing differs, so a crash must not leave a partial one.
        durable_replace(disk, &path.join(Differences::LIST_FILE), list.as_bytes())?;
        durable_replace(disk, &path.join(DIFFERENCES_FILE), &serde_json::to_vec(differences)?)
    }

    /// Completes the moves that a crash or an error interrupted.
    pub(crate) fn finish_moves(&self) -> io::Result<()> {
        self.finish_moves_of(|_| true)
    }

    fn finish_moves_of(&self, is_meant: impl Fn(&VolumeName) -> bool) -> io::Result<()> {
        let disk = self.disk();
        for Entry { volume, path, .. } in self.entries()?.iter().rev() {
            if !is_meant(volume) || disk.is_there(&volume.dat(self.dir.path()))? {
                continue;
            }
            // A second copy has no sidecar, so one in the data directory is a later replica's.
            let is_second_copy = disk.is_there(&path.join(DIFFERENCES_FILE))?;
            let mut suffixes = COMPANIONS.to_vec();
            suffixes.retain(|suffix| !is_second_copy || *suffix != "dulse");
            self.move_files(volume, &suffixes, self.dir.path(), path)?;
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
        let read = |file| read_small_file(self.disk(), &path.join(file)).ok().flatten();
        let contents = read(CONTENTS_FILE).and_then(|json| serde_json::from_slice(&json).ok());
        SetAsideReplica {
            volume: volume.id,
            name,
            path: path.display().to_string(),
            contents: contents.unwrap_or_default(),
            differences: read(DIFFERENCES_FILE).and_then(|json| serde_json::from_slice(&json).ok()),
        }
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
        let disk = self.disk();
        let records = [CONTENTS_FILE, DIFFERENCES_FILE, Differences::LIST_FILE];
        let removed = records
            .iter()
            .map(|file| entry.path.join(file))
            .try_for_each(|path| if disk.is_there(&path)? { disk.remove(&path) } else { Ok(()) });
        if let Err(error) = removed.and_then(|()| std::fs::remove_dir(&entry.path)) {
            tracing::warn!("cannot remove {}: {error}", entry.path.display());
        }
    }
}

#[cfg(test)]
mod tests {
    use dulse_shared::id::VolumeId;

    use super::*;
    use crate::disk::test_dir;

    #[test]
    fn the_differences_keep_their_format() {
        let stored = include_str!("../../../tests/fixtures/differences-1.json").trim_end();
        let first = vec!["3,01637037d6 is unreadable in the copy".to_owned()];
        let differences = Differences { count: 7, first };
        assert_eq!(serde_json::from_str::<Differences>(stored).unwrap(), differences);
        assert_eq!(serde_json::to_string(&differences).unwrap(), stored);
    }

    #[test]
    fn a_second_copy_never_gets_the_sidecar_of_a_replica_that_is_being_created() {
        let (_disk, dir) = test_dir();
        let set_aside = SetAside::of(&dir);
        let disk = set_aside.disk();
        let [first, second] = [1, 2]
            .map(|n| VolumeName { collection: Default::default(), id: VolumeId::new(n).unwrap() });
        for volume in [&first, &second] {
            write_file(disk, &volume.dat(dir.path()), b"adopted elsewhere").unwrap();
        }
        let path = set_aside.take(&first, ReplicaContents::default(), 0).unwrap();
        let sidecar = first.sidecar(dir.path());
        write_file(disk, &sidecar, b"of the new replica").unwrap();
        set_aside.take(&second, ReplicaContents::default(), 0).unwrap();
        assert!(disk.is_there(&sidecar).unwrap());
        set_aside.record_differences(&path, &Differences::default(), "").unwrap();
        set_aside.finish_moves().unwrap();
        assert!(disk.is_there(&sidecar).unwrap());
    }
}
