//! `/cluster/map`: every volume with its replicas, and every volume server.
//!
//! The master keeps no change log, so a response is either the full map or empty. The cursor is
//! `VERSION.DIGEST`: the last applied Raft index and a hash of the map, so it is valid at any master.

use std::{
    hash::{DefaultHasher, Hash, Hasher},
    sync::{Arc, OnceLock},
    time::Duration,
};

use axum::{Extension, extract::State, http::header::CONTENT_TYPE, response::IntoResponse};
use bytes::Bytes;
use dulse_shared::{
    clock::BootTime,
    id::{Collection, ServerId, VolumeId},
    wire::{Epoch, VolumeConfig, VolumeState},
};
use parking_lot::Mutex;
use serde::Serialize;
use serde_json::json;

use super::long_poll::{LongPoll, POLL_INTERVAL};
use crate::{
    cluster::Cluster,
    http::{
        params::{Params, bad_request},
        render::Reply,
        state::HttpState,
    },
    topology::VolumeServer,
};

/// Caches the latest snapshot of the volume map, so that many waiting clients cost only one scan
/// per interval.
#[derive(Clone, Default)]
pub(crate) struct MapCache(Arc<Mutex<Option<Arc<Snapshot>>>>);

struct Snapshot {
    taken: BootTime,
    version: u64,
    digest: u64,
    volumes: Vec<MappedVolume>,
    servers: Vec<MappedServer>,
    full_body: OnceLock<Bytes>,
}

#[derive(Hash, Serialize)]
struct MappedVolume {
    id: VolumeId,
    collection: Collection,
    epoch: Epoch,
    state: &'static str,
    members: Vec<ServerId>,
}

#[derive(Hash, Serialize)]
struct MappedServer {
    id: ServerId,
    url: String,
    public_url: String,
    is_alive: bool,
}

/// Serves `/cluster/map`. With `since`, it first waits until the map differs from the one that the
/// client has.
pub(crate) async fn map(
    State(state): State<HttpState>,
    Extension((long_poll, cache)): Extension<(LongPoll, MapCache)>,
    params: Params,
) -> Reply {
    let recent = || cache.snapshot(&state.cluster, POLL_INTERVAL);
    let body = if let Some(since) = params.value("since") {
        let (version, digest) = parse_cursor(since, &recent()).ok_or_else(|| {
            bad_request(format!(
                "invalid since={since}: expected the `cursor` of a previous response"
            ))
        })?;
        // A master that lags behind the cursor gets time to catch up.
        let is_newer = |map: &Snapshot| Some(map.digest) != digest && map.version >= version;
        long_poll.wait(&params, || is_newer(&recent())).await?;
        recent().body(digest)
    } else {
        cache.snapshot(&state.cluster, Duration::ZERO).body(None)
    };
    Ok(([(CONTENT_TYPE, "application/json")], body).into_response())
}

/// Parses a cursor into the version of the client's map, and its digest if that can be determined.
/// `None` if it is malformed.
fn parse_cursor(cursor: &str, current: &Snapshot) -> Option<(u64, Option<u64>)> {
    let mut parts = cursor.split('.');
    let version = parts.next()?.parse().ok()?;
    let rest: Option<Vec<u64>> = parts.map(|part| u64::from_str_radix(part, 16).ok()).collect();
    match rest?[..] {
        [] => Some((version, (version == current.version).then_some(current.digest))),
        [digest] => Some((version, Some(digest))),
        // Release 9d282af issued such cursors, before an upgrade.
        [_, _] | [_, _, _] => Some((0, None)),
        _ => None,
    }
}

impl MapCache {
    fn snapshot(&self, cluster: &Cluster, max_age: Duration) -> Arc<Snapshot> {
        let mut latest = self.0.lock();
        latest.take_if(|snapshot| cluster.clock.since(snapshot.taken) >= max_age);
        latest.get_or_insert_with(|| Arc::new(Snapshot::take(cluster))).clone()
    }
}

impl Snapshot {
    fn take(cluster: &Cluster) -> Self {
        let version = cluster.log.applied();
        let (volumes, servers): (Vec<_>, Vec<_>) = cluster.read(|state, topology| {
            let servers = topology.servers().filter(|server| !server.url.is_empty());
            (state.configs().map(mapped_volume).collect(), servers.map(mapped_server).collect())
        });
        let mut hasher = DefaultHasher::new();
        (&volumes, &servers).hash(&mut hasher);
        let taken = cluster.clock.boot();
        let digest = hasher.finish();
        Self { taken, version, digest, volumes, servers, full_body: OnceLock::new() }
    }

    /// The response for a client whose map has the digest `known`.
    fn body(&self, known: Option<u64>) -> Bytes {
        let render = |is_full: bool, volumes: &[MappedVolume], servers: &[MappedServer]| {
            let body = json!({
                "cursor": format!("{}.{:x}", self.version, self.digest),
                "version": self.version,
                "is_full": is_full,
                "volumes": volumes,
                "deleted": [],
                "servers": servers,
            });
            Bytes::from(body.to_string())
        };
        if known == Some(self.digest) {
            return render(false, &[], &[]);
        }
        self.full_body.get_or_init(|| render(true, &self.volumes, &self.servers)).clone()
    }
}

fn mapped_volume(config: &VolumeConfig) -> MappedVolume {
    let state = match config.state {
        VolumeState::Writable if config.closed => "closed",
        VolumeState::Writable => "writable",
        VolumeState::ReadOnly { .. } => "read_only",
        VolumeState::Repairing { .. } => "repairing",
    };
    MappedVolume {
        id: config.id,
        collection: config.collection.clone(),
        epoch: config.epoch,
        state,
        members: config.members.iter().map(|member| member.server).collect(),
    }
}

fn mapped_server(server: &VolumeServer) -> MappedServer {
    MappedServer {
        id: server.id,
        url: server.url.clone(),
        public_url: server.public_url.clone(),
        is_alive: server.is_alive,
    }
}
