//! A gateway's reads of small needles that are on other servers. Concurrent ones share a request.
//!
//! Only plain successes are returned. For any other needle, and from a server that lacks the route, the gateway
//! sends the usual GET, which finds another replica or reports the error.

use std::{collections::HashMap, fmt, sync::Arc, time::Duration};

use axum::{
    Json, Router,
    body::to_bytes,
    extract::State,
    http::{Request, header},
    routing::post,
};
use bytes::{Buf, BufMut, Bytes};
use dulse_shared::{
    id::Fid,
    net::{
        batcher::{Batcher, Limits},
        gateway::WholeNeedle,
        peer::PeerClient,
    },
    wire::{Code, Problem},
};
use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::time::timeout;

use super::state::{HttpSettings, PublicPort};
use crate::io::reader::{Found, read_needle};

/// On the cluster port: `POST` a JSON list of fids. For each, the response has the lengths of its pairs and its
/// data, as big-endian `u32`, and then both. A needle that is not returned has no pairs.
const ROUTE: &str = "/needles/read";
/// For a larger needle, a request of its own adds little.
const MAX_NEEDLE_BYTES: u64 = 32 << 10;
const MAX_NEEDLES: usize = 64;
/// The pairs of a needle take up to 64 KiB.
const MAX_RESPONSE_BYTES: usize = MAX_NEEDLES * (128 << 10);
/// After this time, each read goes on by itself.
const TIMEOUT: Duration = Duration::from_secs(1);
const LIMITS: Limits =
    Limits { queued: 4_096, batch_weight: MAX_NEEDLES, in_flight: 32, patience: Duration::ZERO };
/// Beyond this many servers, the list starts over.
const MAX_SERVERS: usize = 4_096;

type Reads = Batcher<Fid, Option<WholeNeedle>>;

/// The reads that wait for each server, by its cluster address.
#[derive(Default)]
pub(super) struct BatchedReads(Mutex<HashMap<String, Arc<Reads>>>);

impl BatchedReads {
    fn for_server(&self, address: String, settings: &HttpSettings) -> Arc<Reads> {
        let mut servers = self.0.lock();
        if servers.len() >= MAX_SERVERS {
            servers.clear();
        }
        let reads = servers.entry(address).or_insert_with_key(|address| {
            let (peers, address) = (settings.links.peers.clone(), address.clone());
            let execute = move |fids| fetch_all(peers.clone(), address.clone(), fids);
            Arc::new(Batcher::new(LIMITS, &settings.tasks, execute))
        });
        reads.clone()
    }
}

impl fmt::Debug for BatchedReads {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BatchedReads").finish_non_exhaustive()
    }
}

/// Reads from the server that has lately served the volume, if there is one.
pub(super) async fn read(port: &PublicPort, fid: Fid, size: u64) -> Option<WholeNeedle> {
    let settings = &port.settings;
    if size > MAX_NEEDLE_BYTES || settings.store.volume(fid.volume).is_some() {
        return None;
    }
    let address = port.holders.find(fid.volume, settings.clock.boot())?.cluster?;
    port.batched_reads.for_server(address, settings).call(fid, 1).await.ok()?
}

async fn fetch_all(peers: PeerClient, address: String, fids: Vec<Fid>) -> Vec<Option<WholeNeedle>> {
    let fetch = async {
        let request = Request::post(ROUTE).header(header::CONTENT_TYPE, "application/json");
        let request = request.body(serde_json::to_vec(&fids).ok()?.into());
        let response = peers.send(&address, request, Duration::MAX).await.ok()?;
        to_bytes(response.into_body(), MAX_RESPONSE_BYTES).await.ok()
    };
    let mut body = timeout(TIMEOUT, fetch).await.ok().flatten().unwrap_or_default();
    fids.iter().map(|_| take_needle(&mut body)).collect()
}

fn put_needle(body: &mut Vec<u8>, needle: Option<&WholeNeedle>) {
    let small = needle.filter(|needle| needle.data.len() as u64 <= MAX_NEEDLE_BYTES);
    let parts: [&[u8]; 2] = small.map_or([&[], &[]], |needle| [&needle.pairs, &needle.data]);
    parts.iter().for_each(|part| body.put_u32(part.len() as u32));
    parts.iter().for_each(|part| body.put_slice(part));
}

fn take_needle(body: &mut Bytes) -> Option<WholeNeedle> {
    let (pairs, data) = (body.try_get_u32().ok()? as usize, body.try_get_u32().ok()? as usize);
    if body.len() < pairs + data {
        body.clear();
        return None;
    }
    // Copied, so that a slow client holds no memory of the others.
    let mut take = |len| Bytes::copy_from_slice(&body.split_to(len));
    Some(WholeNeedle { pairs: take(pairs), data: take(data) }).filter(|_| pairs > 0)
}

/// The route, for the cluster port.
pub(crate) fn routes(gateway_port: PublicPort) -> Router {
    Router::new().route(ROUTE, post(serve)).with_state(Arc::new(gateway_port))
}

async fn serve(
    State(port): State<Arc<PublicPort>>,
    Json(fids): Json<Vec<Fid>>,
) -> Result<Vec<u8>, Problem> {
    port.settings.masters.require_accepted()?;
    if fids.len() > MAX_NEEDLES {
        let message = format!("a request can read at most {MAX_NEEDLES} needles");
        return Err(Problem::new(Code::BadRequest, message));
    }
    let mut body = Vec::new();
    for needle in join_all(fids.into_iter().map(|fid| read_plain(&port, fid))).await {
        put_needle(&mut body, needle.as_ref());
    }
    Ok(body)
}

/// A needle of this server, if it is intact and needs no more than a verified read.
pub(super) async fn read_plain(port: &PublicPort, fid: Fid) -> Option<WholeNeedle> {
    let volume = port.settings.store.volume(fid.volume)?;
    let Ok(Found::Whole(needle)) = read_needle(&volume, fid.key, fid.cookie).await else {
        return None;
    };
    let is_plain = !needle.meta.is_gzipped && !needle.meta.is_chunk_manifest;
    is_plain.then_some(WholeNeedle { pairs: needle.meta.pairs, data: needle.data })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_keeps_its_order_and_a_truncated_one_yields_no_partial_needle() {
        let needle = |data: Vec<u8>| WholeNeedle { pairs: "{}".into(), data: data.into() };
        let too_long = needle(vec![0; MAX_NEEDLE_BYTES as usize + 1]);
        let needles = [Some(needle(vec![1])), None, Some(too_long), Some(needle(vec![2, 3]))];
        let mut body = Vec::new();
        needles.iter().for_each(|needle| put_needle(&mut body, needle.as_ref()));
        let read = |len| {
            let mut body = Bytes::copy_from_slice(&body[..len]);
            [(); 4].map(|()| take_needle(&mut body).map(|needle| needle.data.to_vec()))
        };
        let whole = read(body.len());
        assert_eq!(whole, [Some(vec![1]), None, None, Some(vec![2, 3])]);
        for len in 0..body.len() {
            let part = read(len);
            assert!(part[3].is_none() && part[1..3] == whole[1..3], "{len}");
            assert!(part[0].is_none() || part[0] == whole[0], "{len}");
        }
    }
}
