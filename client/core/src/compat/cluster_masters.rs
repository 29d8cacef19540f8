//! The cluster's health, together with each master's own view of its role.

use dulse_shared::{net::address::ServerAddress, wire::MasterReport};
use futures_util::future::join_all;
use serde::{Serialize, Serializer, ser::Error};

use crate::{
    admin::cluster_health::{self, ClusterHealth},
    error::ClientError,
    files::client::Client,
};

/// The masters and the cluster's health.
#[deprecated(note = "use `ClusterHealth`, which lists the masters")]
#[derive(Clone, PartialEq, Debug)]
pub struct ClusterMasters {
    /// Each master's view of its role, sorted by address.
    pub masters: Vec<MasterRole>,
    /// The cluster's health, as returned by [`Client::health`].
    pub health: ClusterHealth,
}

/// A master's own view of its role.
#[deprecated(note = "use `ClusterHealth::masters`")]
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct MasterRole {
    /// The master's `host:port`.
    pub address: String,
    /// Whether the master considers itself the leader.
    pub is_leader: bool,
    /// The master's Raft term, or 0 if it is unreachable.
    pub term: u64,
    /// The error message, if the request to the master failed.
    pub unreachable: Option<String>,
}

impl Serialize for ClusterMasters {
    // `#[serde(flatten)]` would write the key `masters` twice.
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut object = serde_json::to_value(&self.health).map_err(S::Error::custom)?;
        object["masters"] = serde_json::to_value(&self.masters).map_err(S::Error::custom)?;
        object.serialize(serializer)
    }
}

impl ClusterMasters {
    /// Queries every master. Fails only if none responds.
    pub async fn fetch(client: &Client) -> Result<Self, ClientError> {
        let health = client.health().await?;
        let roles = health.masters.iter().map(|master| role(client, public_address(master)));
        let mut masters = join_all(roles).await;
        masters.sort_by(|a, b| a.address.cmp(&b.address));
        Ok(Self { masters, health })
    }
}

async fn role(client: &Client, address: String) -> MasterRole {
    let (is_leader, term, unreachable) = match cluster_health::ask(client, &address).await {
        Ok(report) => (report.health.is_leader, report.health.term, None),
        Err(error) => (false, 0, Some(error.to_string())),
    };
    MasterRole { address, is_leader, term, unreachable }
}

/// The master's address without its cluster port.
pub(super) fn public_address(master: &MasterReport) -> String {
    let parsed = master.address.parse::<ServerAddress>();
    parsed.map_or_else(|_| master.address.clone(), |address| address.public())
}
