//! The disks and replicas of every volume server, read from their `/status`.
//!
//! An unreachable server is part of the result, not an error.

use std::{collections::BTreeMap, time::Duration};

use dulse_shared::wire::Condition;
use futures_util::{StreamExt, stream};
use serde::{Deserialize, Serialize};

use super::cluster_masters::public_address;
use crate::{
    admin::cluster_health::{ClusterHealth, HealthyServer},
    error::ClientError,
    files::client::Client,
};

/// `/status` is served from memory.
const STATUS_TIMEOUT: Duration = Duration::from_secs(3);
/// Well below the usual limit of 1,024 open files.
const CONCURRENT_REQUESTS: usize = 64;

/// The masters and volume servers of a cluster.
#[deprecated(note = "use `ClusterHealth`")]
#[derive(Clone, PartialEq, Debug, Serialize)]
pub struct ClusterStatus {
    /// `host:port` of the leader; empty if there is none.
    pub leader: String,
    /// `host:port` of the other masters.
    pub peers: Vec<String>,
    /// How many more replicas the connected servers can hold.
    pub free_slots: i64,
    /// Sorted by address.
    pub servers: Vec<ServerStatus>,
}

/// A volume server.
#[deprecated(note = "use `HealthyServer`")]
#[derive(Clone, PartialEq, Debug, Serialize)]
pub struct ServerStatus {
    /// `host:port`, for clients.
    pub url: String,
    /// Its data center.
    pub data_center: String,
    /// Its rack.
    pub rack: String,
    /// Why its status is unknown. The lists below are then empty.
    pub unreachable: Option<String>,
    /// Its data directories.
    pub disks: Vec<DiskStatus>,
    /// Its replicas, sorted by id.
    pub volumes: Vec<VolumeStatus>,
    /// Volumes whose files it has but cannot serve.
    pub unserved: Vec<UnservedStatus>,
}

/// A data directory.
#[deprecated(note = "read the volume server's `/status`")]
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DiskStatus {
    /// Its path on the server.
    pub dir: String,
    /// The size of its file system.
    #[serde(alias = "all")]
    pub total_bytes: u64,
    /// Free space on its file system.
    #[serde(alias = "free")]
    pub free_bytes: u64,
    /// Why it is unusable, if it is.
    #[serde(alias = "reason")]
    pub trouble: Option<String>,
}

/// A volume that a server has files of but cannot serve.
#[deprecated(note = "use `ClusterHealth::findings`")]
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct UnservedStatus {
    /// The volume id.
    #[serde(alias = "Id")]
    pub id: u32,
    /// Its collection.
    #[serde(alias = "Collection", default)]
    pub collection: String,
    /// The cause, and what to do.
    #[serde(alias = "Reason")]
    pub reason: String,
}

/// A replica of a volume.
#[deprecated(note = "read the volume server's `/status`")]
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct VolumeStatus {
    /// The volume id.
    pub id: u32,
    /// Its collection.
    pub collection: String,
    /// The size of its data file.
    pub size_bytes: u64,
    /// Space taken by deleted and overwritten needles.
    pub garbage_bytes: u64,
    /// The number of live needles.
    pub needles: u64,
    /// Whether it accepts new needles.
    pub state: VolumeState,
    /// Why it is not writable; empty if it is.
    pub reason: String,
}

/// Whether a replica accepts new needles.
#[deprecated(note = "use `ClusterHealth::volumes`")]
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum VolumeState {
    /// It accepts all writes.
    Writable,
    /// It has reached the size limit.
    Full,
    /// It is read-only for another reason.
    ReadOnly,
    /// It accepts only overwrites and deletes.
    Closed,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct StatusResponse {
    disk_statuses: Vec<DiskStatus>,
    volumes: Vec<VolumeResponse>,
    #[serde(default)]
    unserved: Vec<UnservedStatus>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct VolumeResponse {
    id: u32,
    collection: String,
    size: u64,
    deleted_byte_count: u64,
    delete_count: u64,
    /// Includes the deleted needles.
    file_count: u64,
    read_only: bool,
    state: String,
    reason: Option<String>,
}

impl Client {
    /// Queries a master, then every connected volume server.
    #[deprecated(note = "use `Client::health`")]
    pub async fn status(&self) -> Result<ClusterStatus, ClientError> {
        let mut health = self.health().await?;
        health.servers.retain(is_connected);
        health.servers.sort_by(|a, b| a.public_url.cmp(&b.public_url));
        Ok(ClusterStatus::gather(self, &health).await)
    }
}

impl ClusterStatus {
    /// Has one entry for each server in `health`, in the same order.
    pub(super) async fn gather(client: &Client, health: &ClusterHealth) -> Self {
        let peers = health.masters.iter().filter(|master| !master.is_this_one);
        let peers = peers.map(public_address).collect();
        let connected = health.servers.iter().filter(|server| is_connected(server));
        let free_slots =
            connected.map(|server| server.free_slots).fold(0, i64::saturating_add_unsigned);
        let requests = stream::iter(health.servers.clone()).map(|server| query(client, server));
        let servers = requests.buffered(CONCURRENT_REQUESTS).collect().await;
        Self { leader: health.leader.clone(), peers, free_slots, servers }
    }

    /// The number of volumes in each state. A volume counts once, by its most writable replica.
    pub fn volumes_by_state(&self) -> BTreeMap<&'static str, usize> {
        use VolumeState::{Closed, Full, ReadOnly, Writable};
        let mut states = BTreeMap::new();
        // Later states overwrite earlier ones.
        for state in [ReadOnly, Full, Closed, Writable] {
            let replicas = self.servers.iter().flat_map(|server| &server.volumes);
            let matching = replicas.filter(|replica| replica.state == state);
            states.extend(matching.map(|replica| (replica.id, state)));
        }
        let mut counts =
            BTreeMap::from([Writable, Full, ReadOnly].map(|state| (state.as_word(), 0)));
        for state in states.into_values() {
            *counts.entry(state.as_word()).or_default() += 1;
        }
        counts
    }
}

impl VolumeState {
    /// The name for display.
    pub const fn as_word(self) -> &'static str {
        match self {
            Self::Writable => "writable",
            Self::Full => "full",
            Self::ReadOnly => "read-only",
            Self::Closed => "closed",
        }
    }
}

fn is_connected(server: &HealthyServer) -> bool {
    matches!(server.state.as_str(), "alive" | "stopping")
}

async fn query(client: &Client, server: HealthyServer) -> ServerStatus {
    let response: Result<StatusResponse, String> = if is_connected(&server) {
        let response = client.http().fetch(&server.public_url, "/status", STATUS_TIMEOUT).await;
        response.map_err(|error| error.to_string())
    } else {
        Err(format!(
            "cannot query the server's status: the master reports this server as {}",
            server.state
        ))
    };
    let unreachable = response.as_ref().err().cloned();
    let StatusResponse { disk_statuses, mut volumes, unserved } = response.unwrap_or_default();
    volumes.sort_by_key(|volume| volume.id);
    ServerStatus {
        url: server.public_url,
        data_center: server.data_center,
        rack: server.rack,
        unreachable,
        disks: disk_statuses,
        volumes: volumes.into_iter().map(volume_status).collect(),
        unserved,
    }
}

fn volume_status(volume: VolumeResponse) -> VolumeStatus {
    let state = match &volume.state {
        word if word == Condition::Writable.word() => VolumeState::Writable,
        word if word == Condition::Full.word() => VolumeState::Full,
        _ if volume.read_only => VolumeState::ReadOnly,
        _ => VolumeState::Closed,
    };
    VolumeStatus {
        id: volume.id,
        collection: volume.collection,
        size_bytes: volume.size,
        garbage_bytes: volume.deleted_byte_count,
        needles: volume.file_count.saturating_sub(volume.delete_count),
        state,
        reason: match volume.reason {
            _ if state == VolumeState::Writable => String::new(),
            Some(cause) => format!("{}: {cause}", volume.state),
            None => volume.state,
        },
    }
}
