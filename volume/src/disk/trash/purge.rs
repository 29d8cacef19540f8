//! The only place where anything in the trash is removed permanently.
//!
//! A deleted volume or shard stays a day, in case the deletion was a mistake. A torn tail stays a
//! month, as evidence of what went wrong. A saved file or a lapse stays for `--keep-deleted`. When the disk
//! needs the space they go earlier: shards, then deleted volumes, then saved files, then torn tails older
//! than a day, each kind oldest first. Files that dulse did not name are never removed.

use std::{collections::BTreeMap, io, time::Duration};

use dulse_shared::{id::VolumeId, wire::erase::TrashKind};

use super::{LAPSE, SAVED, SHARD, TORN, Trash, TrashFileName};

/// How long a deleted volume is kept while there is free space.
const KEEP_VOLUME: Duration = Duration::from_secs(24 * 3600);
/// How long torn tails are kept: an investigation may come weeks later.
const KEEP_EVIDENCE: Duration = Duration::from_secs(30 * 24 * 3600);
/// How long torn tails are kept even when space is low, because they may hold data that is needed.
const KEEP_EVIDENCE_WHEN_LOW: Duration = Duration::from_secs(24 * 3600);

/// Files in the trash that are purged together: those of one deleted volume, or any other one
/// alone. Entries sort in purge order.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Entry {
    pub(super) kind: TrashKind,
    since_ns: u64,
    pub(super) names: Vec<String>,
}

/// Why entries are removed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purge {
    Due,
    /// Before their time, so that a saved file becomes a lapse.
    Early,
}

impl Trash {
    /// Removes the entries that have expired at `now_ns`, and while `is_low` reports a lack of
    /// space, the oldest ones that may go early. Returns the names of the removed files.
    pub fn purge(
        &self,
        now_ns: u64,
        keep_deleted: Duration,
        is_low: &mut dyn FnMut() -> bool,
    ) -> io::Result<Vec<String>> {
        let entries = self.entries()?.into_iter();
        self.remove(entries.filter(|entry| entry.is_due(now_ns, keep_deleted, is_low)), Purge::Due)
    }

    pub(super) fn entries(&self) -> io::Result<Vec<Entry>> {
        let names = self.names()?;
        let mut grouped: BTreeMap<_, Vec<String>> = BTreeMap::new();
        for name in &names {
            let Some(TrashFileName { since_ns, what, kind }) = TrashFileName::parse(name) else {
                continue;
            };
            let kind = match kind {
                SHARD => TrashKind::Shard,
                TORN => TrashKind::Torn,
                SAVED => TrashKind::Saved,
                LAPSE => TrashKind::Lapse,
                _ => TrashKind::Replica,
            };
            grouped.entry((kind, since_ns, what)).or_default().push(name.clone());
        }
        let entry = |((kind, since_ns, _), names)| Entry { kind, since_ns, names };
        Ok(grouped.into_iter().map(entry).collect())
    }

    /// Durably removes the entries, and returns the names of their files.
    pub(super) fn remove(
        &self,
        entries: impl Iterator<Item = Entry>,
        purge: Purge,
    ) -> io::Result<Vec<String>> {
        let mut removed = Vec::new();
        for entry in entries {
            let is_lapse = entry.kind == TrashKind::Saved && purge == Purge::Early;
            let lapse_of = entry.volume().filter(|_| is_lapse);
            for name in entry.names {
                match lapse_of {
                    Some(volume) => self.replace_by_lapse(&name, volume)?,
                    None => self.disk.remove(&self.path.join(&name))?,
                }
                removed.push(name);
            }
        }
        if !removed.is_empty() {
            self.disk.sync_dir(&self.path)?;
        }
        Ok(removed)
    }
}

impl Entry {
    pub(super) fn volume(&self) -> Option<VolumeId> {
        TrashFileName::parse(self.names.first()?)?.volume()
    }

    /// Whether the entry counts as available space, and so goes when a write needs that.
    pub(super) fn is_purgeable(&self) -> bool {
        self.kind <= TrashKind::Saved
    }

    /// Whether the entry should be purged at `now_ns`. One with a timestamp in the future counts as
    /// new: the clock was wrong then, or is now.
    pub(super) fn is_due(
        &self,
        now_ns: u64,
        keep_deleted: Duration,
        is_low: &mut dyn FnMut() -> bool,
    ) -> bool {
        let age = Duration::from_nanos(now_ns.saturating_sub(self.since_ns));
        match self.kind {
            TrashKind::Shard | TrashKind::Replica => age >= KEEP_VOLUME || is_low(),
            TrashKind::Saved | TrashKind::Lapse => age >= keep_deleted,
            TrashKind::Torn => age >= KEEP_EVIDENCE || (age >= KEEP_EVIDENCE_WHEN_LOW && is_low()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{path::Path, sync::Arc};

    use super::*;
    use crate::disk::{Disk, simulated::SimulatedDisk};

    const HOUR_NS: u64 = 3600 * 1_000_000_000;
    const NOW_NS: u64 = 1000 * HOUR_NS;
    const DIR: &str = "/data";

    fn trash(names: &[String]) -> (SimulatedDisk, Trash) {
        let disk = SimulatedDisk::new(1);
        disk.create_dir(&Path::new(DIR).join("trash")).unwrap();
        for name in names {
            disk.put(&Path::new(DIR).join("trash").join(name), vec![1; 100]);
        }
        let trash = Trash::of(Arc::new(disk.clone()), Path::new(DIR));
        (disk, trash)
    }

    fn left(trash: &Trash) -> Vec<String> {
        trash.names().unwrap()
    }

    fn kept(what: &str, hours_ago: u64, kind: &str) -> String {
        super::super::kept_name(what, NOW_NS - hours_ago * HOUR_NS, kind)
    }

    #[test]
    fn deleted_volumes_stay_a_day_and_evidence_a_month() {
        let stay = [
            kept("7", 23, "dat"),
            kept("7", 23, "dulse"),
            kept("8", 25, "torn"),
            kept("9", 719, "torn"),
            "7.dat".to_owned(),
            "notes.txt".to_owned(),
        ];
        let go = [
            kept("3", 24, "dat"),
            kept("3", 24, "idx"),
            kept("3", 24, "torn"),
            kept("8", 720, "torn"),
            kept("9", 900, "torn"),
        ];
        let (_, trash) = trash(&[stay.as_slice(), &go].concat());
        let mut removed = trash.purge(NOW_NS, Duration::ZERO, &mut || false).unwrap();
        let mut go = go.to_vec();
        let mut stay = stay.to_vec();
        // A torn end of the same volume and moment is evidence all the same.
        let torn = go.remove(2);
        stay.push(torn);
        go.sort();
        removed.sort();
        stay.sort();
        assert_eq!((removed, left(&trash)), (go, stay));
        assert!(trash.purge(NOW_NS, Duration::ZERO, &mut || false).unwrap().is_empty());
    }

    #[test]
    fn a_disk_short_of_room_gets_back_the_oldest_volumes_and_no_more_than_it_needs() {
        let names = [
            kept("12", 3, "dat"),
            kept("12", 3, "idx"),
            kept("7", 2, "dat"),
            kept("9", 5, "torn"),
            kept("30", 1, "dat"),
        ];
        let (disk, trash) = trash(&names);
        disk.limit_free_bytes(50);
        let mut is_low = || disk.room(Path::new(DIR)).unwrap().free_bytes < 250;
        let removed = trash.purge(NOW_NS, Duration::ZERO, &mut is_low).unwrap();
        assert_eq!(removed, names[..2], "both files of the oldest");
        disk.limit_free_bytes(0);
        let removed = trash.purge(NOW_NS, Duration::ZERO, &mut || true).unwrap();
        assert_eq!(removed, [names[2].clone(), names[4].clone()]);
        assert_eq!(left(&trash), [names[3].clone()], "young evidence stays");
    }

    #[test]
    fn a_disk_short_of_room_gets_back_evidence_of_a_day_once_no_deleted_volume_is_left() {
        let names = [
            kept("12", 2, "dat"),
            kept("9", 500, "torn"),
            kept("9", 26, "torn"),
            kept("7", 25, "torn"),
            kept("7", 23, "torn"),
        ];
        let (disk, trash) = trash(&names);
        disk.limit_free_bytes(0);
        let mut is_low = || disk.room(Path::new(DIR)).unwrap().free_bytes < 250;
        let removed = trash.purge(NOW_NS, Duration::ZERO, &mut is_low).unwrap();
        assert_eq!(removed, names[..3], "the volume, then the oldest, and no more than it needs");
        let removed = trash.purge(NOW_NS, Duration::ZERO, &mut || true).unwrap();
        assert_eq!(removed, [names[3].clone()]);
        assert_eq!(left(&trash), [names[4].clone()], "a day it stays in any case");
    }

    #[test]
    fn a_file_with_a_future_timestamp_is_not_purged() {
        let (_, trash) = trash(&[super::super::kept_name("7", NOW_NS + HOUR_NS, "dat")]);
        assert!(trash.purge(NOW_NS, Duration::ZERO, &mut || false).unwrap().is_empty());
    }
}
