//! The trash of a data directory, which keeps truncated tails, deleted volumes, shards and deleted files
//! for a while, so that a mistake can be examined and undone.
//!
//! An entry's name holds its origin and its time of arrival, as in `7.1795305600000000000.torn`,
//! because a rename keeps the modification time. Only files with such names are ever removed, and
//! only by `purge`, apart from a copy that could not be completed.

mod deleted_volume;
mod ledger;
mod purge;
mod saved;

use std::{
    io::{self, IoSlice, Read},
    path::{Path, PathBuf},
    sync::Arc,
};

use dulse_shared::id::VolumeId;

pub(super) use self::deleted_volume::COMPANIONS;
pub use self::deleted_volume::TrashedVolume;
pub(super) use self::ledger::{TrashLedger, purge_oldest};
pub(crate) use self::saved::SavedFile;
use super::{
    VolumeName,
    file::{Disk, OpenMode, VolumeFile, write_all_at},
};

const TRASH: &str = "trash";
/// The buffer size for copying a torn tail into the trash.
const COPY_BYTES: usize = 1 << 20;
/// The suffix of a truncated tail, for which no write was acknowledged.
const TORN: &str = "torn";
/// The suffix of a discarded shard, which is kept as long as a deleted volume.
const SHARD: &str = "shard";
/// The suffix of a file with the deleted versions that a vacuum has dropped.
const SAVED: &str = "saved";
/// The suffix of an empty file which records that deleted versions were dropped, and not kept.
const LAPSE: &str = "gap";

/// A directory's trash, which is created on first use.
#[derive(Clone, Debug)]
pub struct Trash {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    path: PathBuf,
}

impl Trash {
    /// The trash of the data directory `dir`.
    pub fn of(disk: Arc<dyn Disk>, dir: &Path) -> Self {
        Self { disk, dir: dir.to_owned(), path: dir.join(TRASH) }
    }

    /// Returns a handle to the same trash that takes its files from `dir` instead of the data
    /// directory.
    pub(super) fn for_files_in(&self, dir: &Path) -> Self {
        Self { dir: dir.to_owned(), ..self.clone() }
    }

    /// Durably saves `bytes`, the truncated tail of the volume file with this stem, and returns the
    /// path. A partial copy is removed.
    pub fn keep_torn(&self, stem: &str, now_ns: u64, bytes: &mut dyn Read) -> io::Result<PathBuf> {
        self.disk.create_dir(&self.path)?;
        let (path, file) = self.unused(stem, now_ns)?;
        let kept = self.copy_in(&*file, bytes);
        if kept.is_err() {
            // The original is still in place. A partial copy that stays is purged like a complete
            // one.
            drop(self.disk.remove(&path));
        }
        kept.map(|()| path)
    }

    /// The truncated tails of volume `id` that are in the trash.
    pub(crate) fn tails_of(&self, id: VolumeId) -> io::Result<Vec<PathBuf>> {
        let is_tail = |name: &String| {
            let kept = TrashFileName::parse(name).filter(|kept| kept.kind == TORN);
            kept.is_some_and(|kept| kept.volume() == Some(id))
        };
        Ok(self.names()?.into_iter().filter(is_tail).map(|name| self.path.join(name)).collect())
    }

    /// The name that the shard file `name` gets in the trash.
    pub(crate) fn name_of_shard(name: &str, now_ns: u64) -> String {
        kept_name(name.rsplit_once('.').map_or(name, |(stem, _)| stem), now_ns, SHARD)
    }

    /// Durably moves the shard file `name` from the data directory to the trash.
    pub(crate) fn take_shard(&self, name: &str, now_ns: u64) -> io::Result<()> {
        self.disk.create_dir(&self.path)?;
        let kept = self.path.join(Self::name_of_shard(name, now_ns));
        self.disk.rename(&self.dir.join(name), &kept)?;
        self.disk.sync_dir(&self.path)?;
        self.disk.sync_dir(&self.dir)
    }

    fn copy_in(&self, file: &dyn VolumeFile, bytes: &mut dyn Read) -> io::Result<()> {
        let mut buffer = vec![0; COPY_BYTES];
        let mut position = 0;
        loop {
            let read = bytes.read(&mut buffer)?;
            if read == 0 {
                break;
            }
            write_all_at(file, &mut [IoSlice::new(&buffer[..read])], position)?;
            position += read as u64;
        }
        file.sync_data()?;
        self.disk.sync_dir(&self.path)
    }

    /// Creates a file for a torn tail in the trash, under an unused name.
    fn unused(&self, stem: &str, now_ns: u64) -> io::Result<(PathBuf, Arc<dyn VolumeFile>)> {
        let path = self.path.join(kept_name(stem, now_ns, TORN));
        match self.disk.open(&path, OpenMode::CreateNew) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                self.unused(stem, now_ns + 1)
            }
            file => Ok((path, file?)),
        }
    }

    /// The names of the files in the trash. Empty if the trash does not exist yet.
    fn names(&self) -> io::Result<Vec<String>> {
        match self.disk.list(&self.path) {
            Ok(entries) => {
                Ok(entries.into_iter().filter(|entry| !entry.is_dir).map(|e| e.name).collect())
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            Err(error) => Err(error),
        }
    }
}

fn kept_name(what: &str, now_ns: u64, kind: &str) -> String {
    format!("{what}.{now_ns}.{kind}")
}

/// The parsed name of a file in the trash: `what.since_ns.kind`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct TrashFileName<'a> {
    /// When the file arrived in the trash, in nanoseconds since 1970.
    since_ns: u64,
    /// The file's original name, without its extension.
    what: &'a str,
    kind: &'a str,
}

impl<'a> TrashFileName<'a> {
    /// Parses the name of a file in the trash. `None` if dulse did not give it that name.
    fn parse(name: &'a str) -> Option<Self> {
        let (rest, kind) = name.rsplit_once('.')?;
        let (what, since_ns) = rest.rsplit_once('.')?;
        let is_known =
            [TORN, SAVED, LAPSE].contains(&kind) || deleted_volume::is_volume_file_suffix(kind);
        let is_time = since_ns.bytes().all(|byte| byte.is_ascii_digit());
        let since_ns = since_ns.parse().ok()?;
        (is_known && is_time && !what.is_empty()).then_some(Self { since_ns, what, kind })
    }

    /// The volume whose records the file has. `None` for a damaged index, which has none.
    fn volume(&self) -> Option<VolumeId> {
        if self.kind == SHARD {
            return self.what.split('.').next()?.parse().ok();
        }
        self.volume_name().map(|name| name.id)
    }

    fn volume_name(&self) -> Option<VolumeName> {
        VolumeName::parse_dat(&format!("{}.dat", self.what))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{VolumeName, simulated::SimulatedDisk};

    #[test]
    fn a_volume_leaves_no_file_behind_although_the_clock_was_ahead_when_it_last_left() {
        let disk = SimulatedDisk::new(1);
        let dir = Path::new("/data");
        disk.create_dir(dir).unwrap();
        let name = VolumeName::parse_dat("1.dat").unwrap();
        let trash = Trash::of(Arc::new(disk.clone()), dir);
        for now_ns in [2_000, 1_000] {
            for suffix in ["dat", "idx", "dulse"] {
                disk.put(&dir.join(name.with_suffix(suffix)), vec![1]);
            }
            trash.take_volume(&name, now_ns).unwrap();
            assert!(disk.list(dir).unwrap().iter().all(|entry| entry.is_dir), "at {now_ns}");
        }
    }

    #[test]
    fn a_trash_file_name_has_its_volume_time_and_kind() {
        let parsed = |since_ns, what, kind| Some(TrashFileName { since_ns, what, kind });
        for (name, expected) in [
            ("7.1795305600000000000.torn", parsed(1_795_305_600_000_000_000, "7", "torn")),
            ("my_pics_7.12.dat", parsed(12, "my_pics_7", "dat")),
            ("7.12.stray", None),
            ("7.12.torn.3", None),
            ("7.dat", None),
            ("7.12.txt", None),
            ("7.+12.torn", None),
            ("7.99999999999999999999999.torn", None),
            (".12.torn", None),
            ("7.12.", None),
            ("notes", None),
        ] {
            assert_eq!(TrashFileName::parse(name), expected, "{name}");
        }
    }
}
