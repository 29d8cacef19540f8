//! The damage with which a volume may stop. It must then say why, and keep all its data.
//!
//! A running replica has its map and its metadata in memory, so most of this matters only at a start.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::worn_disks::{
    cluster::Cluster, damage::Damage, records::SUPERBLOCK_BYTES, server::Ending, volume::Volume,
};

/// A part of a replica that is needed to open it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Part {
    Superblock,
    Stub,
    Index,
    /// The sidecar or `.vif`.
    Metadata,
}

impl Part {
    pub(super) fn hit_by(damage: &Damage, is_coded: bool) -> Option<Self> {
        match damage.extension {
            "dat" if is_coded => Some(Self::Stub),
            "dat" => (damage.range.start < SUPERBLOCK_BYTES).then_some(Self::Superblock),
            "idx" => Some(Self::Index),
            _ => Some(Self::Metadata),
        }
    }
}

/// The parts that were damaged since the volume was last verified, with their servers.
#[derive(Default)]
pub(super) struct Wear(BTreeSet<(usize, Part)>);

impl Wear {
    pub(super) fn add(&mut self, server: usize, part: Part) {
        self.0.insert((server, part));
    }

    pub(super) fn has(&self, server: usize, part: Part) -> bool {
        self.0.contains(&(server, part))
    }

    pub(super) fn has_any(&self, server: usize) -> bool {
        self.0.iter().any(|(worn, _)| *worn == server)
    }

    /// Whether a replica has damage in both `.dat` and `.idx`. Only the index locates the record
    /// after a damaged one, so it may be impossible to rebuild.
    pub(super) fn has_lost_index(&self, cluster: &Cluster, volume: &Volume, server: usize) -> bool {
        if !self.has(server, Part::Index) {
            false
        } else if volume.is_coded(cluster) {
            self.has(server, Part::Stub)
        } else {
            !is_intact_from(SUPERBLOCK_BYTES, cluster, volume, server)
        }
    }

    /// Whether the volume may stop if the member `server` restarts now: its replica may not open,
    /// and no other can be copied.
    pub(super) fn may_stop(
        &self,
        cluster: &Cluster,
        volume: &Volume,
        server: usize,
        ending: Ending,
    ) -> bool {
        let mut others = volume.members(cluster);
        others.retain(|other| *other != server);
        let has = |part| self.has(server, part);
        let may_not_open = has(Part::Stub)
            || self.has_lost_index(cluster, volume, server)
            // The superblock is derived from the sidecar, and confirmed by the index.
            || has(Part::Superblock) && (has(Part::Metadata) || has(Part::Index))
            // An only replica without its metadata is accepted by the operator instead.
            || has(Part::Metadata) && !others.is_empty()
            || ending == Ending::PowerCut && has_damage_after_checkpoint(cluster, volume, server);
        may_not_open && others.iter().all(|other| self.has_lost_index(cluster, volume, *other))
    }
}

/// Whether a replica has damaged records whose index rows may not be synced.
fn has_damage_after_checkpoint(cluster: &Cluster, volume: &Volume, server: usize) -> bool {
    let files = &cluster.servers[server];
    let sidecar = files.disk.contents(&files.path(volume.id, "dulse")).unwrap_or_default();
    let json = sidecar.split(|byte| *byte == b'\n').next().unwrap_or_default();
    let sidecar: Value = serde_json::from_slice(json).unwrap_or_default();
    let checkpoint = sidecar["checkpoint"]["dat_len"].as_u64().unwrap_or(SUPERBLOCK_BYTES);
    !volume.is_coded(cluster) && !is_intact_from(checkpoint, cluster, volume, server)
}

fn is_intact_from(offset: u64, cluster: &Cluster, volume: &Volume, server: usize) -> bool {
    let end = volume.size_bytes(cluster, server);
    end.is_some_and(|end| volume.dat(cluster, server).is_intact(offset..end))
}
