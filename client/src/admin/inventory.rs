//! The disk usage, gateways and versions in `/cluster/health`.

use dulse_shared::wire::inventory::{DiskUsage, GatewayStatus, Process};
use serde::{Deserialize, Serialize};

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Inventory {
    pub disk_usage: Option<DiskUsage>,
    pub gateways: Vec<GatewayStatus>,
    pub versions: Vec<Process>,
}
