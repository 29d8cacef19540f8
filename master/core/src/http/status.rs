//! `/dir/status`, `/vol/status` and `/cluster/status`, in the form that SeaweedFS clients parse.
//! The field names are theirs, and integers and lists are never null.

use std::collections::{BTreeMap, BTreeSet};

use axum::extract::State;
use dulse_master_raft::cluster_state::ClusterState;
use dulse_shared::{
    id::{ServerId, VolumeId},
    net::address::ServerAddress,
    wire::{Condition, DiskType, VolumeReport},
};
use serde::Serialize;
use serde_json::{Value, json};

use super::{params::Params, render::Reply, state::HttpState};
use crate::{
    topology::{Topology, VolumeServer, contradiction::Contradiction, free_shares},
    volume_layout::{LayoutKey, Layouts, VolumeLayout},
};

/// The version string that status responses report.
pub const VERSION: &str = concat!("dulse/", env!("CARGO_PKG_VERSION"));

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct ClusterStatus {
    is_leader: bool,
    leader: String,
    peers: Vec<String>,
    max_volume_id: u32,
}

pub(super) async fn cluster_status(State(state): State<HttpState>, params: Params) -> Reply {
    let leadership = state.cluster.log.leadership();
    let highest = state.cluster.log.read(|state| state.volumes.keys().next_back().copied());
    let payload = ClusterStatus {
        is_leader: leadership.is_leader,
        leader: leadership.leader.map(|a| a.public()).unwrap_or_default(),
        peers: state.cluster.log.other_masters().map(|it| public_address(&it.address)).collect(),
        max_volume_id: highest.map_or(0, VolumeId::as_u32),
    };
    params.reply(&payload)
}

/// Strips the cluster port from `host:port.clusterport`, leaving `host:port`.
fn public_address(address: &str) -> String {
    let parsed = address.parse::<ServerAddress>();
    parsed.map_or_else(|_| address.to_owned(), |address| address.public())
}

/// Serves `/dir/status`: the servers by data center and rack, and the writable volumes of each
/// layout.
pub async fn dir_status(State(state): State<HttpState>, params: Params) -> Reply {
    let layouts = state.cluster.layouts();
    // An assessment visits every volume, and is rarely needed here.
    let contradictions = if layouts.contradictions.iter().any(Contradiction::needs_confirmation) {
        state.assessor.latest().describe_contradictions(&layouts)
    } else {
        layouts.contradictions.iter().map(ToString::to_string).collect()
    };
    let payload = state.cluster.read(|replicated, topology| {
        dir_status_of(replicated, topology, &layouts, &contradictions)
    });
    params.reply(&payload)
}

fn dir_status_of(
    replicated: &ClusterState,
    topology: &Topology,
    layouts: &Layouts,
    contradictions: &[String],
) -> Value {
    let servers = topology.sorted_by_location(|server| server.is_alive);
    let slots = whole_volumes(&servers, layouts.volume_size_limit_bytes);
    let in_centers = servers.chunk_by(|a, b| a.data_center == b.data_center);
    let centers = in_centers.map(|servers| {
        let in_racks = servers.chunk_by(|a, b| a.rack == b.rack);
        let racks = in_racks.map(|servers| {
            group(
                &servers[0].rack,
                "DataNodes",
                servers.iter().map(|server| node(server, slots[&server.id])).collect(),
            )
        });
        group(&servers[0].data_center, "Racks", racks.collect())
    });
    let centers: Vec<Value> = centers.collect();
    let sorted: BTreeMap<&LayoutKey, &VolumeLayout> = layouts.layouts.iter().collect();
    let layout_list: Vec<Value> = sorted.into_iter().map(layout_status).collect();
    json!({
        "Topology": {
            "Max": sum(&centers, "Max"),
            "Free": sum(&centers, "Free"),
            "DataCenters": centers,
            // The same list under both names: clients ask for either.
            "Layouts": layout_list,
            "layouts": layout_list,
        },
        "TopologyId": replicated.cluster.map(|id| id.to_string()).unwrap_or_default(),
        "Version": VERSION,
        "contradictions": contradictions,
    })
}

/// Serves `/vol/status`: the volumes by data center, rack and server.
pub(super) async fn volume_status(State(state): State<HttpState>, params: Params) -> Reply {
    let limit_bytes = state.cluster.layouts().volume_size_limit_bytes;
    let payload = state.cluster.read(|_, topology| {
        let mut centers = json!({});
        let servers = topology.sorted_by_location(|server| server.is_alive);
        for server in &servers {
            let volumes: Vec<Value> = server.volumes.values().map(volume_info).collect();
            centers[&server.data_center][&server.rack][&server.url] = volumes.into();
        }
        let slots = whole_volumes(&servers, limit_bytes);
        let max: u64 = slots.values().map(|slots| slots.max).sum();
        let free: u64 = slots.values().map(|slots| slots.free).sum();
        let volumes = json!({ "Max": max, "Free": free, "DataCenters": centers });
        json!({ "Version": VERSION, "Volumes": volumes })
    });
    params.reply(&payload)
}

/// A volume's JSON, with those fields of a volume server's `/status` that heartbeats also carry.
fn volume_info(volume: &VolumeReport) -> Value {
    json!({
        "Id": volume.id,
        "Size": volume.size_bytes,
        "Collection": volume.collection,
        "DiskType": volume.disk.0,
        "Version": 3,
        "FileCount": volume.live_needles + volume.garbage_needles,
        "DeleteCount": volume.garbage_needles,
        "DeletedByteCount": volume.garbage_bytes,
        "ReadOnly": volume.condition != Condition::Writable,
        "CompactRevision": volume.compaction_revision,
        "ModifiedAtSecond": volume.modified_at_secs,
    })
}

/// The JSON of a data center or a rack, with the total volume slots of its `parts`.
fn group(id: &str, name_of_parts: &str, parts: Vec<Value>) -> Value {
    let max = sum(&parts, "Max");
    let free = sum(&parts, "Free");
    json!({ "Id": id, "Max": max, "Free": free, (name_of_parts): parts })
}

fn sum(parts: &[Value], slots: &str) -> u64 {
    parts.iter().filter_map(|part| part[slots].as_u64()).sum()
}

/// A server's volume slots, of which those that no whole volume would fit into are left out.
#[derive(Clone, Copy)]
struct Slots {
    max: u64,
    free: u64,
}

fn whole_volumes(servers: &[&VolumeServer], limit_bytes: u64) -> BTreeMap<ServerId, Slots> {
    let slots = |(server, free_bytes): (&VolumeServer, u64)| {
        let empty = server.empty_slots(None);
        let free = empty.min(free_bytes / limit_bytes.max(1));
        (server.id, Slots { max: server.max_volumes() - (empty - free), free })
    };
    free_shares(servers.iter().copied(), None).into_iter().map(slots).collect()
}

fn node(server: &VolumeServer, slots: Slots) -> Value {
    json!({
        "Url": server.url,
        "PublicUrl": server.public_url,
        "Volumes": server.volumes.len(),
        "EcShards": 0,
        "Max": slots.max,
        "Free": slots.free,
        "VolumeIds": volume_ids(server),
    })
}

fn layout_status((key, layout): (&LayoutKey, &VolumeLayout)) -> Value {
    json!({
        "replication": key.placement.to_string(),
        "ttl": key.ttl.to_string(),
        "writables": layout.writable.ids(),
        "collection": key.collection.to_string(),
        "diskType": key.disk.0,
    })
}

/// Formats a server's volume ids, grouped by disk type, with a space before each group. Consecutive
/// ids are written as `first-last`.
fn volume_ids(server: &VolumeServer) -> String {
    let disks: BTreeSet<&DiskType> = server.volumes.values().map(|volume| &volume.disk).collect();
    let of_disk = |disk: &DiskType| {
        let volumes = server.volumes.values().filter(|volume| volume.disk == *disk);
        let ids: Vec<u32> = volumes.map(|volume| volume.id.as_u32()).collect();
        format!(" {}", runs(&ids).join(" "))
    };
    disks.into_iter().map(of_disk).collect()
}

fn runs(sorted_ids: &[u32]) -> Vec<String> {
    let is_next = |a: &u32, b: &u32| a.checked_add(1) == Some(*b);
    let run = |ids: &[u32]| match ids {
        [] => String::new(),
        [only] => only.to_string(),
        [first, .., last] => format!("{first}-{last}"),
    };
    sorted_ids.chunk_by(is_next).map(run).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_in_sequence_are_written_as_one_run() {
        assert_eq!(runs(&[1, 2, 3, 7, 9, 10]), ["1-3", "7", "9-10"]);
        assert!(runs(&[]).is_empty());
        assert_eq!(runs(&[u32::MAX]), ["4294967295"]);
    }
}
