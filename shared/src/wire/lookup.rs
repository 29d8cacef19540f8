//! The response of `/dir/lookup`.

use serde::{Deserialize, Serialize};

/// The locations of a volume. Do not add fields: published clients reject unknown ones.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LookupResponse {
    /// The volume id, as a string.
    #[serde(rename = "volumeId")]
    pub volume_id: String,
    /// Live members, shuffled; never empty.
    pub locations: Vec<Location>,
}

/// A volume server that holds the volume.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Location {
    /// `host:port` of its public listener.
    pub url: String,
    /// Its address for external clients.
    #[serde(rename = "publicUrl")]
    pub public_url: String,
}

/// The response of `/lookup` on a master's cluster port: a [`LookupResponse`] with cluster ports.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PeerLookup {
    /// The volume id, as a string.
    #[serde(rename = "volumeId")]
    pub volume_id: String,
    /// Live members, shuffled; never empty.
    pub locations: Vec<PeerLocation>,
}

/// A volume server that holds the volume, for other servers.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PeerLocation {
    /// Its public port.
    #[serde(flatten)]
    pub public: Location,
    /// `host:port` of its cluster port. Masters of feature level 1 omit it.
    #[serde(rename = "clusterUrl", default)]
    pub cluster_url: Option<String>,
}
