//! What the leader knows about running copies: the staged ones, and those in trouble.

use std::collections::{BTreeMap, BTreeSet};

use dulse_shared::id::{ServerId, VolumeId};

/// The staged copies, for judging whether a volume can get its next replica. Empty on a follower.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct StagedCopies {
    /// The server of each staged copy. Its space is already missing from that server's reports.
    pub(crate) targets: BTreeMap<VolumeId, ServerId>,
    /// The volumes whose staged copy waits for a repair.
    pub(crate) paused: BTreeSet<VolumeId>,
    /// The servers on which a volume's copy has recently failed.
    pub(crate) failures: BTreeSet<(VolumeId, ServerId)>,
}

/// What has gone wrong with the copies of a volume since it last needed none.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct CopyTrouble {
    /// The server that has last failed to get the copy, or that is getting it.
    pub(crate) target: Option<ServerId>,
    /// How often the leader has given up a target while both ends ran.
    pub(crate) failures: u32,
    pub(crate) setbacks: u32,
    pub(crate) is_stalled: bool,
    /// The error of a failed job on the volume's shards, with the server that reports it.
    pub(crate) shard_error: Option<(ServerId, String)>,
}
