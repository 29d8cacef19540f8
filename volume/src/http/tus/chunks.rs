//! Stores the chunks of an upload, in volumes like that of its fid.

use std::time::Duration;

use axum::{
    body::Body,
    http::{Request, header},
};
use dulse_shared::{
    backoff::doubled,
    form::OCTET_STREAM,
    id::Fid,
    net::{gateway::GATEWAY_PREFIX, peer::PeerError, upload_query::UploadQuery},
    wire::{AssignResponse, Chunk, Code, Problem, chunk_mark::UploadId},
};
use futures_util::{StreamExt, stream};
use tokio::time::timeout;

use super::draft::Upload;
use crate::http::{
    chunk_deletes::delete_chunk,
    manifest_upload::{CHECKED_AT_ONCE, Probed, probe},
    reupload::successful,
    router,
    state::PublicPort,
};

/// Longer than a master waits for a leader.
const ASSIGN_LIMIT: Duration = Duration::from_secs(15);
/// Below the 15 s that a server waits for a forwarded write.
const CHECK_LIMIT: Duration = Duration::from_secs(10);
/// The attempts to delete a chunk, whose pauses add up to about an hour.
const DELETE_ATTEMPTS: u32 = 12;

/// Stores `body`, which has at most `max_bytes`, under a new fid.
pub(super) async fn store(
    upload: &Upload,
    id: UploadId,
    max_bytes: u64,
    body: Body,
) -> Result<Fid, Problem> {
    let fid = assign(upload, max_bytes).await?;
    let request = Request::put(format!("/{fid}?{}", UploadQuery::of_chunk(id)))
        .header(header::CONTENT_TYPE, OCTET_STREAM)
        .body(());
    let (request, ()) =
        request.map_err(|error| Problem::new(Code::Internal, error.to_string()))?.into_parts();
    let stored = async { successful(router::serve(&upload.port, &request, body).await?).await };
    match Box::pin(stored).await {
        Ok(_) => Ok(fid),
        Err(problem) => {
            if problem.code == Code::WriteUnknown {
                discard(&upload.port, fid);
            }
            // The message has the chunk's fid, which the link's holder must not learn.
            tracing::info!(volume = %fid.volume, "cannot store a chunk of a tus upload: {problem}");
            let text = "a part of the upload could not be stored: resume it";
            Err(Problem::new(Code::VolumeUnavailable, text))
        }
    }
}

/// How many of the first `chunks` are still stored. A chunk can be lost with its server, or by a restore.
pub(super) async fn count_stored(port: &PublicPort, chunks: Vec<Chunk>) -> Result<usize, Problem> {
    let probes = stream::iter(chunks).map(|chunk| {
        let probed = probe(port.clone(), chunk.fid);
        async move { (chunk.size, probed.await) }
    });
    let mut probes = probes.buffered(CHECKED_AT_ONCE);
    let counted = timeout(CHECK_LIMIT, async {
        let mut count = 0;
        while let Some((expected, probed)) = probes.next().await {
            match probed.ok()? {
                Probed::Exists { size } if size.is_none_or(|size| size == expected) => count += 1,
                Probed::Exists { .. } | Probed::Missing => break,
                Probed::Forbidden | Probed::Unknown => return None,
            }
        }
        Some(count)
    });
    counted.await.ok().flatten().ok_or_else(|| {
        let text = "an earlier part of the upload cannot be read now: resume it later";
        Problem::new(Code::VolumeUnavailable, text)
    })
}

/// Deletes a chunk that no draft lists, in the background.
pub(super) fn discard(port: &PublicPort, fid: Fid) {
    let port = port.clone();
    port.settings.tasks.clone().spawn_in_background(async move {
        for attempt in 0..DELETE_ATTEMPTS {
            if delete_chunk(port.clone(), fid).await.is_ok() {
                return;
            }
            tokio::time::sleep(doubled(Duration::from_secs(1), attempt, Duration::MAX)).await;
        }
        tracing::warn!(volume = %fid.volume, "a chunk of a tus upload remains until an erase");
    });
}

async fn assign(upload: &Upload, max_bytes: u64) -> Result<Fid, Problem> {
    let settings = &upload.port.settings;
    let config = upload.volume.config();
    let near = upload.location.is_empty().then_some(("near", &settings.url));
    let query = form_urlencoded::Serializer::new(String::new())
        .append_pair("collection", config.collection.as_str())
        .append_pair("replication", &config.placement.to_string())
        .append_pair("disk", &config.disk.0)
        .append_pair("dataSize", &max_bytes.to_string())
        .extend_pairs(&upload.location)
        .extend_pairs(near)
        .finish();
    let path = format!("{GATEWAY_PREFIX}/dir/assign?{query}");
    let mut cause = "no master is reachable".to_owned();
    for master in settings.masters.reachable() {
        match settings.links.peers.fetch_api(&master.cluster(), &path, ASSIGN_LIMIT).await {
            Ok(AssignResponse { fid, .. }) => return Ok(fid),
            Err(PeerError::Refused { code: Some(Code::NoLeader), message, .. }) => cause = message,
            Err(PeerError::Refused { message, .. }) => {
                cause = message;
                break;
            }
            Err(error) => tracing::debug!("cannot assign a chunk's fid: {error}"),
        }
    }
    let text =
        format!("there is no volume for the next part of the upload ({cause}): resume it later");
    Err(Problem::new(Code::VolumeUnavailable, text))
}
