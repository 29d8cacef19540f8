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

/// The timeout of a `/status` request, which is served from memory.
const STATUS_TIMEOUT: Duration = Duration::from_secs(3);
/// The maximum number of concurrent `/status` requests, well below the usual limit of 1,024 open
/// files.
const CONCURRENT_REQUESTS: usize = 64;

/// The masters and volume servers of a cluster.
#[deprecated(note = "use `ClusterHealth`")]
#[derive(Clone, PartialEq, Debug, Serialize)]
pub struct ClusterStatus {
    /// The leader's `host:port`; empty if there is no leader.
    pub leader: String,
    /// The `host:port` of each master other than the responding one.
    pub peers: Vec<String>,
    /// How many more replicas the connected servers can hold.
    pub free_slots: i64,
    /// The volume servers, sorted by address.
    pub servers: Vec<ServerStatus>,
}

/// The status of one volume server.
#[deprecated(note = "use `HealthyServer`")]
#[derive(Clone, PartialEq, Debug, Serialize)]
pub struct ServerStatus {
    /// The server's `host:port` for clients.
    pub url: String,
    /// The server's data center.
    pub data_center: String,
    /// The server's rack.
    pub rack: String,
    /// Why the server's status could not be fetched. If set, `disks`, `volumes` and `unserved` are
    /// empty.
    pub unreachable: Option<String>,
    /// The server's data directories.
    pub disks: Vec<DiskStatus>,
    /// The server's replicas, sorted by volume id.
    pub volumes: Vec<VolumeStatus>,
    /// The volumes whose files the server has but cannot serve.
    pub unserved: Vec<UnservedStatus>,
}

/// The status of one data directory of a volume server.
#[deprecated(note = "read the volume server's `/status`")]
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DiskStatus {
    /// The directory's path on the server.
    pub dir: String,
    /// The size of the directory's file system.
    #[serde(alias = "all")]
    pub total_bytes: u64,
    /// The free space on the directory's file system.
    #[serde(alias = "free")]
    pub free_bytes: u64,
    /// Why the directory is unusable; `None` if it is usable.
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
    /// The volume's collection.
    #[serde(alias = "Collection", default)]
    pub collection: String,
    /// Why the volume cannot be served, and what to do about it.
    #[serde(alias = "Reason")]
    pub reason: String,
}

/// A replica of a volume.
#[deprecated(note = "read the volume server's `/status`")]
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct VolumeStatus {
    /// The volume id.
    pub id: u32,
    /// The volume's collection.
    pub collection: String,
    /// The size of the replica's data file.
    pub size_bytes: u64,
    /// Space taken by deleted and overwritten needles.
    pub garbage_bytes: u64,
    /// The number of live needles.
    pub needles: u64,
    /// Whether the replica accepts new needles.
    pub state: VolumeState,
    /// Why the replica is not writable; empty if it is writable.
    pub reason: String,
}

/// Whether a replica accepts new needles.
#[deprecated(note = "use `ClusterHealth::volumes`")]
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum VolumeState {
    /// The replica accepts all writes.
    Writable,
    /// The replica has reached the size limit.
    Full,
    /// The replica is read-only for a reason other than its size.
    ReadOnly,
    /// The replica accepts only overwrites and deletes.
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
    /// The number of needles, including deleted ones.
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
        health.servers.retain(HealthyServer::is_running);
        health.servers.sort_by(|a, b| a.public_url.cmp(&b.public_url));
        Ok(ClusterStatus::gather(self, &health).await)
    }
}

impl ClusterStatus {
    /// Queries the servers in `health`. The result has one entry for each, in the same order.
    pub(super) async fn gather(client: &Client, health: &ClusterHealth) -> Self {
        let peers = health.masters.iter().filter(|master| !master.is_this_one);
        let peers = peers.map(public_address).collect();
        let connected = health.servers.iter().filter(|server| server.is_running());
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
    /// The state's name for display.
    pub const fn as_word(self) -> &'static str {
        match self {
            Self::Writable => "writable",
            Self::Full => "full",
            Self::ReadOnly => "read-only",
            Self::Closed => "closed",
        }
    }
}

async fn query(client: &Client, server: HealthyServer) -> ServerStatus {
    let response: Result<StatusResponse, String> = if server.is_running() {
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
