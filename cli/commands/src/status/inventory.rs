//! The disk usage, gateways and versions in `dulse status`.

use dulse_client::admin::inventory::Inventory;
use dulse_shared::{
    size::ByteSize,
    wire::inventory::{DiskUsage, GatewayStatus, Process, ServerUsage, Usage},
};

use crate::output::{add_table, utc::to_minute};

pub(super) fn usage_line(usage: &DiskUsage) -> String {
    let [live, garbage, trash, free] = sizes(&usage.total);
    format!("disks     {live} live, {garbage} garbage, {trash} trash, {free} free\n")
}

pub(super) fn add_inventory(text: &mut String, inventory: &Inventory) {
    if let Some(usage) = inventory.disk_usage.as_ref().filter(|usage| usage.servers.len() > 1) {
        let head = ["DISKS OF", "LIVE", "GARBAGE", "TRASH", "FREE"];
        add_table(text, head, usage.servers.iter().map(usage_row).collect());
    }
    let head = ["GATEWAY", "STATE", "REQUESTS", "CLIENT ERRORS", "SERVER ERRORS"];
    add_table(text, head, inventory.gateways.iter().map(gateway_row).collect());
    let head = ["ROLE", "ADDRESS", "VERSION", "CERTIFICATE EXPIRES"];
    add_table(text, head, inventory.versions.iter().map(version_row).collect());
}

fn sizes(usage: &Usage) -> [String; 4] {
    let all = [usage.live_bytes, usage.garbage_bytes, usage.trash_bytes, usage.free_bytes];
    all.map(|bytes| ByteSize(bytes).to_string())
}

fn usage_row(server: &ServerUsage) -> [String; 5] {
    let [live, garbage, trash, free] = sizes(&server.usage);
    [server.address.clone(), live, garbage, trash, free]
}

fn gateway_row(gateway: &GatewayStatus) -> [String; 5] {
    [
        gateway.address.clone(),
        if gateway.is_alive { "alive" } else { "unreachable" }.to_owned(),
        gateway.requests.to_string(),
        gateway.client_errors.to_string(),
        gateway.server_errors.to_string(),
    ]
}

fn version_row(process: &Process) -> [String; 4] {
    let expiry = process.info.certificate_expires_at_secs.and_then(to_minute);
    [
        process.role.clone(),
        process.address.clone(),
        process.info.version.as_deref().unwrap_or("unknown").to_owned(),
        expiry.map_or_else(|| "-".to_owned(), |at| format!("{at} UTC")),
    ]
}
