//! The disk usage, gateways and versions in `/cluster/health`. Older masters send none of them.

use serde::{Deserialize, Serialize};

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Inventory {
    pub disk_usage: Option<DiskUsage>,
    pub gateways: Vec<Gateway>,
    pub versions: Vec<Process>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct DiskUsage {
    pub total: Usage,
    pub servers: Vec<ServerUsage>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct ServerUsage {
    pub address: String,
    #[serde(flatten)]
    pub usage: Usage,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Usage {
    pub live_bytes: u64,
    pub garbage_bytes: u64,
    pub trash_bytes: u64,
    pub free_bytes: u64,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Gateway {
    pub address: String,
    pub is_alive: bool,
    pub requests: u64,
    pub client_errors: u64,
    pub server_errors: u64,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Process {
    pub role: String,
    pub address: String,
    pub version: Option<String>,
    pub certificate_expires_at_secs: Option<i64>,
}
