//! Volume administration on the cluster port.

use serde::{Deserialize, Serialize};

use super::{Neighbour, VolumeConfig};
use crate::id::ClusterId;

/// `POST /admin/volume/create`: creates the files of a volume that is already in the cluster state.
/// Idempotent. Returns a [`super::VolumeReport`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CreateVolume {
    /// The caller's cluster.
    pub cluster: ClusterId,
    /// The volume's configuration, which its sidecar keeps.
    pub config: VolumeConfig,
    /// The addresses of the other servers that the configuration names.
    #[serde(default)]
    pub servers: Vec<Neighbour>,
}
