//! The answer of `/dir/lookup`.

use serde::{Deserialize, Serialize};

/// Where a volume is. Exactly these fields: published clients refuse others.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LookupResponse {
    /// The volume's number, as text.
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
    /// The same for clients outside.
    #[serde(rename = "publicUrl")]
    pub public_url: String,
}

/// Where a volume is, as `/lookup` on a master's cluster port says: a [`LookupResponse`] with cluster ports.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PeerLookup {
    /// The volume's number, as text.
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
