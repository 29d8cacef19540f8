//! Where a volume server is, as lookups and assignments name it.

use dulse_shared::id::ServerId;
use serde::{Deserialize, Serialize};

/// A server's addresses, data center and rack.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ServerLocation {
    pub server: ServerId,
    /// The server's public `host:port`, as the rest of the cluster reaches it.
    pub url: String,
    /// The address for clients.
    pub public_url: String,
    /// Whether the host in `public_url` is replaced by the host of each client's request.
    #[serde(default)]
    pub follows_request_host: bool,
    pub data_center: String,
    pub rack: String,
}
