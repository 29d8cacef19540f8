//! The disk usage, gateways and versions in `/cluster/health`. Older masters send none of them.

use serde::{Deserialize, Serialize};

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Inventory {
    pub(crate) disk_usage: Option<DiskUsage>,
    pub(crate) gateways: Vec<Gateway>,
    pub(crate) versions: Vec<Process>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct DiskUsage {
    pub(crate) total: Usage,
    pub(crate) servers: Vec<ServerUsage>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ServerUsage {
    pub(crate) address: String,
    #[serde(flatten)]
    pub(crate) usage: Usage,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Usage {
    pub(crate) live_bytes: u64,
    pub(crate) garbage_bytes: u64,
    pub(crate) trash_bytes: u64,
    pub(crate) free_bytes: u64,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Gateway {
    pub(crate) address: String,
    pub(crate) is_alive: bool,
    pub(crate) requests: u64,
    pub(crate) client_errors: u64,
    pub(crate) server_errors: u64,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Process {
    pub(crate) role: String,
    pub(crate) address: String,
    pub(crate) version: Option<String>,
    pub(crate) certificate_expires_at_secs: Option<i64>,
}
