//! Adds the deprecated fields to the output of `dulse status --json`.

use serde_json::{Value, json};

use super::ClusterStatus;
use crate::{admin::cluster_health::HealthReport, files::client::Client};

/// Returns `report` as JSON, with the deprecated fields added: `peers`, `free_slots`, and each
/// server's `unreachable`, `disks` and `unserved`.
pub async fn status_json(client: &Client, report: &HealthReport) -> Value {
    let status = ClusterStatus::gather(client, &report.health).await;
    let mut output = json!(report);
    for (name, value) in &report.verbatim {
        output[name] = value.clone();
    }
    output["peers"] = json!(status.peers);
    output["free_slots"] = json!(status.free_slots);
    let entries = output["servers"].as_array_mut().into_iter().flatten();
    for (entry, server) in entries.zip(status.servers) {
        entry["unreachable"] = json!(server.unreachable);
        entry["disks"] = json!(server.disks);
        entry["unserved"] = json!(server.unserved);
    }
    output
}
