//! The disk usage, gateways and versions in `/cluster/health`, as masters write them and clients
//! read them.
//!
//! `dulse status --json` prints these types again, so a new field appears there too.

use serde::{Deserialize, Serialize};

/// What the disks of the running volume servers hold.
#[derive(Debug, Serialize, Deserialize)]
pub struct DiskUsage {
    pub total: Usage,
    pub servers: Vec<ServerUsage>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct ServerUsage {
    pub address: String,
    /// The free space of the server's machine, on which servers may share a file system. `None`
    /// from an older master.
    #[serde(default)]
    pub machine_free_bytes: Option<u64>,
    #[serde(flatten)]
    pub usage: Usage,
}

/// Disk usage by category, in bytes on disk, so every replica counts.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Usage {
    /// The bytes of live needles, plus the full size of shards and stubs.
    pub live_bytes: u64,
    pub garbage_bytes: u64,
    pub trash_bytes: u64,
    pub free_bytes: u64,
}

/// An S3 gateway's state and request counts.
#[derive(Debug, Serialize, Deserialize)]
pub struct GatewayStatus {
    pub address: String,
    pub is_alive: bool,
    /// The number of requests since the gateway started. The error counts cover the same period.
    pub requests: u64,
    pub client_errors: u64,
    pub server_errors: u64,
}

/// A master, a volume server or a gateway.
#[derive(Debug, Serialize, Deserialize)]
pub struct Process {
    pub role: String,
    pub address: String,
    #[serde(flatten)]
    pub info: ProcessInfo,
}

/// The version and the certificate expiry that a process reports.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ProcessInfo {
    /// The process's version. `None` if it is unreachable, or too old to report its version.
    pub version: Option<String>,
    pub certificate_expires_at_secs: Option<u64>,
}
