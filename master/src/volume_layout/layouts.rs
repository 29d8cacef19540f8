//! The layouts, and the status and location of each volume.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use dulse_shared::{
    id::{Collection, ReplicaPlacement, ServerId, Ttl, VolumeId},
    wire::{Condition, DiskType, Epoch, VolumeConfig},
};
use serde::{Deserialize, Serialize};

use super::{Capacity, Writable};
use crate::topology::contradiction::Contradiction;

/// What tells layouts apart.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(crate) struct LayoutKey {
    pub(crate) collection: Collection,
    /// How many copies, how far apart.
    pub(crate) placement: ReplicaPlacement,
    /// The ttl of their needles.
    pub(crate) ttl: Ttl,
    /// The kind of disk.
    pub(crate) disk: DiskType,
}

/// Whether assign picks a volume, and if not, why.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
pub(crate) enum VolumeStatus {
    Writable,
    /// Admitted from elsewhere: reads, deletes and overwrites work.
    Closed,
    /// It was agreed on and is being made.
    Creating,
    /// Its server is about to stop.
    Stopping,
    /// A member serves an older configuration.
    Behind,
    /// Fewer copies exist than its placement asks for.
    MissingCopies,
    /// What a member says of it.
    OnServer(Condition),
    /// Two copies of the same log hold different needles.
    Diverged,
    /// A member has something else under its id.
    OtherKind,
    /// A member is there but does not have it.
    NotThere,
    /// A member is not there.
    ServerGone,
}

impl VolumeStatus {
    /// One word for programs.
    pub(crate) const fn word(self) -> &'static str {
        match self {
            Self::Writable => "writable",
            Self::Closed => "closed",
            Self::Creating => "creating",
            Self::Stopping => "stopping",
            Self::Behind => "behind",
            Self::MissingCopies => "missing_copies",
            Self::OnServer(condition) => condition.word(),
            Self::Diverged => "diverged",
            Self::OtherKind => "other_kind",
            Self::NotThere => "not_there",
            Self::ServerGone => "server_gone",
        }
    }

    /// A sentence for people: what it means and what to do, if anything.
    pub(crate) const fn sentence(self) -> &'static str {
        match self {
            Self::Writable => "accepts new needles",
            Self::Closed => "is imported: readable, but excluded from new assignments",
            Self::Creating => "is being created",
            Self::Stopping => "is on a server that is shutting down, or whose disk has stalled",
            Self::Behind => {
                "is waiting for a server to apply the latest configuration: check the volume \
                 server's log if this persists"
            }
            Self::MissingCopies => {
                "is under-replicated: add a volume server if re-replication does not start"
            }
            Self::OnServer(condition) => condition.sentence(),
            Self::Diverged => {
                "is inconsistent across replicas and excluded from new assignments: run `dulse \
                 volume repair ID` to compare the replicas and choose one to keep"
            }
            Self::OtherKind => {
                "is unavailable because the server's file with that ID has a different collection \
                 or TTL: restore the correct file"
            }
            Self::NotThere => {
                "is missing from a running server: restart the server with all its data \
                 directories, or run `dulse volume restore ID --from DIR` if the disk is lost \
                 (see docs/backup.md)"
            }
            Self::ServerGone => {
                "is unavailable because no server with a replica is reachable: restart the \
                 server, or run `dulse volume restore ID --from DIR` if it is permanently lost \
                 (see docs/backup.md)"
            }
        }
    }
}

/// Where a server is reached.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct ServerLocation {
    pub(crate) server: ServerId,
    /// `host:port` for the cluster.
    pub(crate) url: String,
    /// The same for clients outside.
    pub(crate) public_url: String,
    pub(crate) data_center: String,
    pub(crate) rack: String,
}

/// A volume as clients may use it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct PlacedVolume {
    /// The number of its configuration.
    pub(crate) epoch: Epoch,
    /// Whether assign picks it.
    pub(crate) status: VolumeStatus,
    /// Live members that have it.
    pub(crate) holders: Arc<[Arc<ServerLocation>]>,
    /// Whether every copy is there and takes part in the newest epoch, in which it is written.
    pub(crate) is_in_sync: bool,
}

/// How far copies are that are being made.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize)]
pub(crate) struct Repairs {
    pub(crate) copies: usize,
    pub(crate) done_bytes: u64,
    pub(crate) total_bytes: u64,
}

/// The volumes of one layout.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct VolumeLayout {
    /// Those that assign picks from.
    pub(crate) writable: Writable,
    /// Bytes that still fit into them.
    pub(crate) remaining_bytes: u64,
    /// How long needles of this layout are, as records; what assign expects of a fid.
    pub(crate) needle_bytes: u64,
    /// Volumes with a member that was never heard since this master started.
    pub(crate) unreported: usize,
    /// Volumes that are written again in a moment: a member was restarted.
    pub(crate) returning: usize,
}

/// Everything about all volumes, as of one moment.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Layouts {
    /// Every volume of the cluster state.
    pub(crate) volumes: HashMap<VolumeId, PlacedVolume>,
    /// By layout; one exists as soon as it has a volume.
    pub(crate) layouts: HashMap<LayoutKey, VolumeLayout>,
    /// Where heartbeats and cluster state disagree.
    pub(crate) contradictions: Vec<Contradiction>,
    /// How many volumes stand how.
    pub(super) status_counts: BTreeMap<VolumeStatus, usize>,
    /// How many never had a needle.
    pub(crate) unused: usize,
    /// Copies that are being made.
    pub(crate) repairs: Repairs,
    /// The replica placement of collections that have one of their own.
    pub(crate) placements: BTreeMap<Collection, ReplicaPlacement>,
    /// The disk type for requests that name none.
    pub(crate) default_disk: DiskType,
    /// The size at which a volume is full.
    pub(crate) volume_size_limit_bytes: u64,
    /// How much is left.
    pub(crate) capacity: Capacity,
}

impl Layouts {
    /// How many volumes stand so.
    pub(crate) fn count(&self, is_counted: impl Fn(VolumeStatus) -> bool) -> usize {
        let counted = self.status_counts.iter().filter(|(status, _)| is_counted(**status));
        counted.map(|(_, count)| count).sum()
    }
}

impl LayoutKey {
    /// Whether the volume belongs to it.
    pub(crate) fn is_of(&self, config: &VolumeConfig) -> bool {
        self.placement == config.placement
            && self.ttl == config.ttl
            && self.collection == config.collection
            && self.disk == config.disk
    }
}
