//! The response of `/dir/lookup`.

use serde::{Deserialize, Serialize};

/// The locations of a volume. Do not add fields: published clients reject unknown ones.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LookupResponse {
    /// The volume id, as a string.
    #[serde(rename = "volumeId")]
    pub volume_id: String,
    /// The volume's live members, in random order; never empty.
    pub locations: Vec<Location>,
}

/// The response to a lookup that asks for a download link.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DownloadLinkResponse {
    #[serde(flatten)]
    pub lookup: LookupResponse,
    #[serde(rename = "downloadUrl")]
    pub download_url: String,
}

/// A volume server that holds the volume.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Location {
    /// The `host:port` of the server's public listener.
    pub url: String,
    /// The server's address for external clients.
    #[serde(rename = "publicUrl")]
    pub public_url: String,
}

/// The response of `/lookup` on a master's cluster port: a [`LookupResponse`] with cluster ports.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PeerLookup {
    /// The volume id, as a string.
    #[serde(rename = "volumeId")]
    pub volume_id: String,
    /// The volume's live members, in random order; never empty.
    pub locations: Vec<PeerLocation>,
}

/// The addresses of a volume server that holds the volume, including the cluster port that other
/// servers need.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PeerLocation {
    /// The addresses of the server's public port.
    #[serde(flatten)]
    pub public: Location,
    /// The `host:port` of the server's cluster port.
    #[serde(rename = "clusterUrl")]
    pub cluster_url: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_location_keeps_the_names_that_the_previous_release_uses() {
        let text = r#"{"url":"a:8080","publicUrl":"b:80","dataCenter":"c","clusterUrl":"a:18080"}"#;
        let location: PeerLocation = serde_json::from_str(text).unwrap();
        assert_eq!(location.cluster_url, "a:18080");
        assert_eq!(serde_json::to_value(location).unwrap()["clusterUrl"], "a:18080");
    }
}
