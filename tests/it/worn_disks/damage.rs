//! Damages a volume's files, and notes in its model which files have lost their last intact copy.

use std::{collections::BTreeSet, ops::Range, path::Path};

use dulse_volume::disk::simulated::{BAD_SECTOR_BYTES, SimulatedDisk};

use super::{
    cluster::Cluster,
    records::{SUPERBLOCK_BYTES, StoredFile, overlap},
    volume::Volume,
};

/// The length of a block of garbage or zeros, unless a test chooses another.
pub(super) const ROT_BYTES: u64 = 16 << 10;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    BadSectors,
    Garbage,
    Zeros,
}

impl Kind {
    pub(super) const ALL: [Self; 3] = [Self::BadSectors, Self::Garbage, Self::Zeros];

    pub(super) fn apply(self, disk: &SimulatedDisk, path: &Path, range: Range<u64>) {
        match self {
            Self::BadSectors => {
                for offset in range.step_by(BAD_SECTOR_BYTES as usize) {
                    disk.add_bad_sector(path, offset);
                }
            }
            Self::Garbage => disk.fill_with_garbage(path, range),
            Self::Zeros => disk.fill_with_zeros(path, range),
        }
    }
}

/// Damage to one of a replica's files.
#[derive(Clone, Debug)]
pub(super) struct Damage {
    pub(super) server: usize,
    pub(super) extension: &'static str,
    pub(super) kind: Kind,
    pub(super) range: Range<u64>,
}

impl Volume {
    /// Applies `damage`. A file counts as lost only if this destroys its last intact copy among the
    /// `members`: one that the product has lost before stays required.
    pub(super) fn damage(&mut self, cluster: &Cluster, members: &[usize], damage: &Damage) {
        let before = self.intact_keys_on(cluster, members);
        let server = &cluster.servers[damage.server];
        let path = server.path(self.id, damage.extension);
        let len = server.disk.contents(&path).map_or(0, |bytes| bytes.len() as u64);
        assert!(damage.range.start < len, "{}: {damage:?} misses the file", self.label);
        damage.kind.apply(&server.disk, &path, damage.range.clone());
        let after = self.intact_keys_on(cluster, members);
        self.lost.extend(before.difference(&after));
        self.may_need_acceptance |=
            members.len() == 1 && matches!(damage.extension, "dulse" | "vif");
    }

    /// The bad sectors that may hold a part of a lost file. They are not rewritten, because a
    /// recovery tool might still read them, so the other files on them are not repaired either.
    pub(super) fn kept_sectors(&self, dat: &StoredFile) -> Vec<Range<u64>> {
        let data_end = dat.bytes.iter().rposition(|byte| *byte != 0).map_or(0, |at| at as u64 + 1);
        let may_hold_lost_file = |sector: &&Range<u64>| {
            // A record that has also rotted leaves a gap, and may be the lost one.
            let others =
                dat.records.iter().filter(|it| !(self.is_live(it) && self.is_lost(it.key)));
            let covered_bytes: u64 = others
                .filter(|it| overlap(&it.range, sector))
                .map(|it| it.range.end.min(sector.end) - it.range.start.max(sector.start))
                .sum();
            let used = sector.start.max(SUPERBLOCK_BYTES)..sector.end.min(data_end);
            self.has_losses() && (used.is_empty() || covered_bytes < used.end - used.start)
        };
        dat.bad_sectors.iter().filter(may_hold_lost_file).cloned().collect()
    }

    /// The live files of which one of these servers' replicas has an intact copy.
    pub(super) fn intact_keys_on(&self, cluster: &Cluster, servers: &[usize]) -> BTreeSet<u64> {
        servers.iter().flat_map(|server| self.intact_keys(&self.dat(cluster, *server))).collect()
    }
}
