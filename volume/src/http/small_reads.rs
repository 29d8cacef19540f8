//! A gateway's reads of small needles that are on other servers, as framed calls.
//!
//! Only plain successes are returned. For any other needle, the gateway sends the
//! usual GET, which finds another replica or reports the error.

use std::{sync::Arc, time::Duration};

use axum::{
    Router,
    extract::{Request, State},
    response::Response,
    routing::get,
};
use bytes::Bytes;
use dulse_shared::{
    id::Fid,
    net::{
        call::{Calls, Encoding, serve_calls},
        gateway::WholeNeedle,
    },
    wire::Problem,
};
use futures_util::FutureExt;

use super::state::PublicPort;
use crate::io::reader::{Found, read_needle};

/// The cluster port's route for small reads. Each call sends a fid, and returns the needle's pairs
/// and data if it can be served.
pub(super) const ROUTE: Calls<Fid, SmallNeedle> = Calls::new("/needles/read", Encoding::Binary, 64);
/// The maximum size of a needle that is read by a framed call. For a larger needle, the overhead of
/// HTTP matters little.
const MAX_NEEDLE_BYTES: u64 = 32 << 10;
/// The timeout of a framed read, after which the gateway falls back to a GET.
const TIMEOUT: Duration = Duration::from_secs(1);

pub(super) type SmallNeedle = Option<(Bytes, Bytes)>;

/// Reads a small needle from the server that recently served its volume. `None` if the caller must
/// fall back to a GET.
pub(super) async fn read(port: &PublicPort, fid: Fid, size: u64) -> Option<WholeNeedle> {
    let settings = &port.settings;
    if size > MAX_NEEDLE_BYTES || settings.store.volume(fid.volume).is_some() {
        return None;
    }
    let address = port.holders.find(fid.volume, settings.clock.boot())?.cluster;
    let (pairs, data) = port.small_reads.call(&address, &fid, TIMEOUT).await.ok()??;
    Some(WholeNeedle { pairs, data })
}

/// The cluster port's router for small reads.
pub(crate) fn routes(gateway_port: PublicPort) -> Router {
    Router::new().route(ROUTE.path, get(calls)).with_state(Arc::new(gateway_port))
}

async fn calls(State(port): State<Arc<PublicPort>>, request: Request) -> Response {
    let tasks = port.settings.tasks.clone();
    let handler = move |body| serve(port.clone(), body).boxed();
    serve_calls(request, ROUTE.max_request_bytes, &tasks, Arc::new(handler))
}

async fn serve(port: Arc<PublicPort>, body: Bytes) -> Result<Bytes, Problem> {
    port.settings.masters.require_accepted()?;
    ROUTE.respond(body, |fid| read_small(&port, fid).map(Ok)).await
}

async fn read_small(port: &PublicPort, fid: Fid) -> SmallNeedle {
    let WholeNeedle { pairs, data } = read_plain(port, fid).await?;
    (data.len() as u64 <= MAX_NEEDLE_BYTES).then_some((pairs, data))
}

/// Reads a local needle if it is intact, small enough to read whole, and neither gzipped nor a
/// chunk manifest.
pub(super) async fn read_plain(port: &PublicPort, fid: Fid) -> Option<WholeNeedle> {
    let volume = port.settings.store.volume(fid.volume)?;
    let Ok(Found::Whole(needle)) = read_needle(&volume, fid.key, fid.cookie).await else {
        return None;
    };
    let is_plain = !needle.meta.is_gzipped && !needle.meta.is_chunk_manifest;
    is_plain.then_some(WholeNeedle { pairs: needle.meta.pairs, data: needle.data })
}
