//! Earlier names for items that have a direct replacement.

use dulse_shared::{net::cluster_identity::ClusterIdentity, wire::AssignResponse};

use crate::{admin::cluster_health::ClusterHealth, error::ClientError, files::client::Client};

/// The maximum size of one needle.
#[deprecated(note = "`Client::upload` splits larger files into chunks")]
pub const MAX_NEEDLE_BYTES: u64 = 256 << 20;

/// The result of [`Client::assign`].
#[deprecated(note = "use `dulse_shared::wire::AssignResponse`")]
pub type Assigned = AssignResponse;

impl Client {
    /// Creates a client that can use `identity` to administer a cluster that has a secret.
    #[deprecated(note = "use `Client::with_trust`")]
    pub fn with_identity<T: AsRef<str>>(
        masters: &[T],
        identity: Option<&ClusterIdentity>,
    ) -> Result<Self, ClientError> {
        Self::with_trust(masters, identity, None)
    }

    /// The cluster's health as reported by the leader, or by another master if there is none.
    #[deprecated(note = "use `Client::health`")]
    pub async fn leader_health(&self) -> Result<ClusterHealth, ClientError> {
        self.health().await
    }
}
