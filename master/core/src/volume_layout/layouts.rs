//! The layouts, and the status and location of each volume.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use dulse_shared::{
    id::{Collection, ReplicaPlacement, ServerId, VolumeId},
    wire::{Condition, DiskType, Epoch},
};
use serde::Serialize;

use super::{Capacity, LayoutKey, ServerLocation, VolumeLayout};
use crate::topology::contradiction::Contradiction;

/// Whether assignments may pick a volume, and if not, why. Later variants are more severe.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
pub enum VolumeStatus {
    Writable,
    /// The volume was imported, or has a replica on a disk of another type. It gets no new fids, but
    /// reads, deletes and overwrites work.
    Closed,
    /// The volume is committed, but not yet created on every member.
    Creating,
    /// A member is shutting down, or a member of a replicated volume has a hung disk.
    Stopping,
    /// A member reports a different epoch from the current one.
    Behind,
    /// The volume has too few replicas, or is sealed or under repair.
    MissingCopies,
    /// A member reports this condition of its replica.
    OnServer(Condition),
    /// Two replicas at the same log position have different contents.
    Diverged,
    /// A member lacks acknowledged writes.
    Stale,
    /// A member has a file with this id but another collection or TTL.
    OtherKind,
    /// A live member lacks its replica.
    NotThere,
    /// A member is unreachable.
    ServerGone,
}

impl VolumeStatus {
    /// The status's name in JSON responses.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Writable => "writable",
            Self::Closed => "closed",
            Self::Creating => "creating",
            Self::Stopping => "stopping",
            Self::Behind => "behind",
            Self::MissingCopies => "missing_copies",
            Self::OnServer(condition) => condition.word(),
            Self::Diverged => "diverged",
            Self::Stale => "stale",
            Self::OtherKind => "other_kind",
            Self::NotThere => "not_there",
            Self::ServerGone => "server_gone",
        }
    }

    /// A message for operators that says what the status means, and what to do.
    pub(crate) const fn sentence(self) -> &'static str {
        match self {
            Self::Writable => "accepts new needles",
            Self::Closed => {
                "is imported, or has a replica on another disk type: readable, but gets no new fids"
            }
            Self::Creating => "is being created",
            Self::Stopping => "is on a server that is shutting down, or whose disk hangs",
            Self::Behind => {
                "is waiting for a server to apply the latest configuration: check the volume \
                 server's log if this persists"
            }
            Self::MissingCopies => {
                "is under-replicated: add a volume server if re-replication does not start"
            }
            Self::OnServer(Condition::Full) => "serves reads and deletes, and takes no new needles",
            Self::OnServer(condition) => condition.sentence(),
            Self::Diverged => {
                "is inconsistent across replicas and excluded from new assignments: run `dulse \
                 volume repair ID` to compare the replicas and choose one to keep"
            }
            Self::Stale => {
                "is unavailable because its replica lacks acknowledged writes: put back the newer \
                 files, or see `dulse status`"
            }
            Self::OtherKind => {
                "is unavailable because the server's file with that ID has a different collection \
                 or TTL: restore the correct file"
            }
            Self::NotThere => {
                "is missing from a running server: restart the server with all its data \
                 directories; if the disk is lost, run `dulse volume restore ID --from DIR` (see \
                 docs/reference/backup.md), or give the data up with `dulse volume delete ID`"
            }
            Self::ServerGone => {
                "is unavailable because no server with a current replica is reachable: restart the \
                 server, or run `dulse volume restore ID --from DIR` if it is permanently lost \
                 (see docs/reference/backup.md)"
            }
        }
    }
}

/// One volume's status and location.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PlacedVolume {
    pub epoch: Epoch,
    pub status: VolumeStatus,
    /// The live members that have a replica.
    pub holders: Arc<[Arc<ServerLocation>]>,
    /// Whether the current epoch is writable and has all its members, and each is healthy and
    /// reports that epoch. If not, the replication loop repairs a replicated volume.
    pub is_in_sync: bool,
    /// Whether a member's disk is stalled. Assignments then pick the volume only as a last resort.
    pub(crate) is_stalled: bool,
    /// Whether a replica is being moved or vacuumed, uploads in progress will fill the volume, or the
    /// replicas are too close together or waste space. The volume then gets no new files while
    /// another can take them.
    pub(crate) is_second_choice: bool,
}

/// The progress of the running repairs.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize)]
pub struct RepairProgressTotals {
    pub copies: usize,
    pub done_bytes: u64,
    pub total_bytes: u64,
}

/// An immutable snapshot of every volume's status and location, and of each layout's writable
/// volumes.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Layouts {
    /// Every volume of the cluster state.
    pub volumes: HashMap<VolumeId, PlacedVolume>,
    /// Every layout that has at least one volume.
    pub layouts: HashMap<LayoutKey, VolumeLayout>,
    /// The volume reports that contradict the cluster state.
    pub contradictions: Vec<Contradiction>,
    /// The volumes that are verified, each with the servers of its [former replicas](super::former_replicas).
    pub(crate) to_verify: BTreeMap<VolumeId, Vec<ServerId>>,
    /// The number of volumes with each status.
    pub(super) status_counts: BTreeMap<VolumeStatus, usize>,
    /// The number of volumes in layouts that were never written. The spare volumes of other layouts
    /// do not count.
    pub(crate) unused: usize,
    pub repairs: RepairProgressTotals,
    /// The replica placement of collections that have one of their own.
    pub placements: BTreeMap<Collection, ReplicaPlacement>,
    /// The disk type for requests that name none.
    pub default_disk: DiskType,
    /// The size at which a volume is full.
    pub volume_size_limit_bytes: u64,
    pub capacity: Capacity,
}

impl Layouts {
    pub(crate) fn is_stalled(&self, id: VolumeId) -> bool {
        self.volumes.get(&id).is_some_and(|volume| volume.is_stalled)
    }

    pub(crate) fn is_second_choice(&self, id: VolumeId) -> bool {
        self.volumes.get(&id).is_some_and(|volume| volume.is_second_choice)
    }

    /// The number of volumes whose status satisfies `is_counted`.
    pub fn count(&self, is_counted: impl Fn(VolumeStatus) -> bool) -> usize {
        let counted = self.status_counts.iter().filter(|(status, _)| is_counted(**status));
        counted.map(|(_, count)| count).sum()
    }
}
