//! What a volume server reports that no placement depends on.

use dulse_protocol::pending_copies::CopyState;
use dulse_shared::id::VolumeId;

/// Facts about a volume server for the status. Earlier releases report none of them.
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
}

impl ServerDetails {
    /// What the server reports about its copy of a volume.
    pub(crate) fn copy_state(&self, id: VolumeId) -> Option<&CopyState> {
        self.copies.as_ref()?.iter().find(|copy| copy.volume == id)
    }
}
