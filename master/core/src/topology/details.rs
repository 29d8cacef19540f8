//! What a volume server reports that no placement depends on.

use std::collections::{BTreeMap, BTreeSet};

use dulse_shared::{
    id::VolumeId,
    net::access::AccessReport,
    wire::{pending_copies::CopyState, verification::Verification},
};

/// Facts about a volume server for the status.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct ServerDetails {
    /// The free bytes in each directory. Unlike in a `DirReport`, the trash does not count as
    /// free.
    pub(crate) free_bytes: Vec<u64>,
    pub(crate) trash_bytes: u64,
    pub(crate) certificate_expires_at_secs: Option<u64>,
    /// The boot id of the server's kernel, within which its device numbers are unique.
    pub(crate) boot_id: Option<String>,
    /// The copies that the server receives, or that have recently failed there.
    pub(crate) copies: Option<Vec<CopyState>>,
    pub(crate) access: AccessReport,
}

impl ServerDetails {
    /// What the server reports about its copy of a volume.
    pub(crate) fn copy_state(&self, id: VolumeId) -> Option<&CopyState> {
        self.copies.as_ref()?.iter().find(|copy| copy.volume == id)
    }
}

/// A volume server's part in the verifications that former replicas wait for.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct VerificationFacts {
    /// The server's own verifications. `None` if its release runs none.
    pub(crate) reported: Option<BTreeMap<VolumeId, Verification>>,
    /// The volumes that have records in the trash. `None` until a drained server has listed them.
    pub(crate) trashed: Option<BTreeSet<VolumeId>>,
    /// The volumes that were verified since the server was declared dead, and so do not need it.
    pub(crate) released: BTreeSet<VolumeId>,
}
