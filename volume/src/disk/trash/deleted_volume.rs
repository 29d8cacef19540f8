//! Moves the files of a deleted volume to the trash, in a crash-safe order.
//!
//! The `.dat` moves first, durably, and then its companion files. A crash leaves either the
//! complete volume, or companions without a `.dat`, which the next start moves too. It never leaves
//! a `.dat` without its sidecar, which would pass for a foreign volume. All files of one deletion
//! get the same timestamp.

use std::{io, path::PathBuf};

use dulse_shared::id::VolumeId;

use super::{SHARD, Trash, TrashFileName, kept_name};
use crate::disk::VolumeName;

const VOLUME_FILE: &str = "dat";
/// The extensions of the files that accompany a `.dat`, including those of a compaction. None may
/// stay behind, where it would suggest that the volume still exists.
pub(in crate::disk) const COMPANIONS: [&str; 6] = ["dulse", "idx", "vif", "cpc", "cpd", "cpx"];

/// Whether a deleted volume can have a file with this suffix.
pub(super) fn is_volume_file_suffix(kind: &str) -> bool {
    kind == VOLUME_FILE || kind == SHARD || COMPANIONS.contains(&kind)
}

/// The files of one replica in the trash.
#[derive(Clone, Debug)]
pub struct TrashedVolume {
    pub dat: PathBuf,
    pub idx: PathBuf,
    pub vif: PathBuf,
}

impl Trash {
    /// Durably moves a volume's files to the trash, or completes an earlier attempt to do so.
    pub fn take_volume(&self, name: &VolumeName, now_ns: u64) -> io::Result<()> {
        self.disk.create_dir(&self.path)?;
        let files = self.names_in_data_dir()?;
        let dat = name.with_suffix(VOLUME_FILE);
        if files.contains(&dat) {
            // The companions follow the latest `.dat`, which must be this one, whatever the clock did.
            let last_ns = time_of(&self.names()?, name);
            let at_ns = last_ns.map_or(now_ns, |last_ns| now_ns.max(last_ns.saturating_add(1)));
            let to = self.path.join(kept_name(&name.stem(), at_ns, VOLUME_FILE));
            self.disk.rename(&self.dir.join(&dat), &to)?;
        }
        self.take_companions(name)
    }

    /// Moves only the file at the volume's `.dat` path to the trash, if there is one. The index and
    /// sidecar stay.
    pub(crate) fn take_volume_file(&self, name: &VolumeName, now_ns: u64) -> io::Result<()> {
        if !self.disk.is_there(&name.dat(&self.dir))? {
            return Ok(());
        }
        self.disk.create_dir(&self.path)?;
        let to = self.path.join(kept_name(&name.stem(), now_ns, VOLUME_FILE));
        self.disk.rename(&name.dat(&self.dir), &to)?;
        self.sync_move()
    }

    /// Completes the moves that a crash or an error interrupted, and returns their volumes.
    pub fn finish_moves(&self) -> io::Result<Vec<VolumeName>> {
        let kept = self.names()?;
        if kept.is_empty() {
            return Ok(Vec::new());
        }
        self.remove_unfinished(&kept)?;
        let files = self.names_in_data_dir()?;
        let is_moved = |name: &VolumeName| {
            !files.contains(&name.with_suffix(VOLUME_FILE)) && time_of(&kept, name).is_some()
        };
        let beside = |file: &String| COMPANIONS.iter().find_map(|end| VolumeName::parse(file, end));
        let mut moved: Vec<VolumeName> = files.iter().filter_map(beside).filter(is_moved).collect();
        moved.dedup();
        for name in &moved {
            self.take_companions(name)?;
        }
        Ok(moved)
    }

    /// The ids of the volumes in the trash.
    pub fn deleted_volumes(&self) -> io::Result<Vec<VolumeId>> {
        let kept = self.names()?;
        let parsed = kept.iter().filter_map(|kept| TrashFileName::parse(kept));
        let of_volumes = parsed.filter(|kept| kept.kind == VOLUME_FILE);
        Ok(of_volumes.filter_map(|kept| kept.volume()).collect())
    }

    /// The replicas of volume `id` that are in the trash.
    pub fn replicas_of(&self, id: VolumeId) -> io::Result<Vec<TrashedVolume>> {
        let kept = self.names()?;
        let parsed = kept.iter().filter_map(|kept| TrashFileName::parse(kept));
        let of_it = parsed.filter(|kept| {
            let name = VolumeName::parse_dat(&format!("{}.{}", kept.what, kept.kind));
            name.is_some_and(|name| name.id == id)
        });
        let replicas = of_it.map(|kept| {
            let path = |kind| self.path.join(kept_name(kept.what, kept.since_ns, kind));
            TrashedVolume { dat: path(VOLUME_FILE), idx: path("idx"), vif: path("vif") }
        });
        Ok(replicas.collect())
    }

    /// Moves the companion files, after making the move of the `.dat` durable.
    fn take_companions(&self, name: &VolumeName) -> io::Result<()> {
        self.sync_move()?;
        let kept = self.names()?;
        let Some(at_ns) = time_of(&kept, name) else {
            return Ok(());
        };
        let files = self.names_in_data_dir()?;
        for end in COMPANIONS {
            let file = name.with_suffix(end);
            let to = kept_name(&name.stem(), at_ns, end);
            // If the trash has this companion already, the file here belongs to another volume.
            if files.contains(&file) && !kept.contains(&to) {
                self.disk.rename(&self.dir.join(&file), &self.path.join(to))?;
            }
        }
        self.sync_move()
    }

    fn sync_move(&self) -> io::Result<()> {
        self.disk.sync_dir(&self.path)?;
        self.disk.sync_dir(&self.dir)
    }

    fn names_in_data_dir(&self) -> io::Result<Vec<String>> {
        Ok(self.disk.list(&self.dir)?.into_iter().map(|entry| entry.name).collect())
    }
}

/// When the volume's `.dat` last arrived in the trash.
fn time_of(kept: &[String], name: &VolumeName) -> Option<u64> {
    let stem = name.stem();
    let parsed = kept.iter().filter_map(|kept| TrashFileName::parse(kept));
    let of_it = parsed.filter(|kept| kept.what == stem && kept.kind == VOLUME_FILE);
    of_it.map(|kept| kept.since_ns).max()
}
