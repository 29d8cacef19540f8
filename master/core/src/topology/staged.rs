//! What the targets of moves have reported to the leader about their staged copies.

use std::collections::BTreeSet;

use dulse_shared::id::{ServerId, VolumeId};

/// The staged copies, for judging whether a volume can get its next replica. Empty on a follower.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct StagedCopies {
    /// The volumes that have a staged copy. Its space is already missing from its server's reports.
    pub(crate) volumes: BTreeSet<VolumeId>,
    /// The servers on which a volume's copy has recently failed.
    pub(crate) failures: BTreeSet<(VolumeId, ServerId)>,
}
