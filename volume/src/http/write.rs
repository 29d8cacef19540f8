//! PUT and POST of a needle.
//!
//! The response is 201 once the needle is durable on all members, or 204 if an identical needle
//! exists. Whatever can be checked without the body is checked before it is read.

use std::sync::Arc;

use axum::{
    body::Body,
    http::{HeaderMap, HeaderValue, StatusCode, header, request::Parts},
    response::{IntoResponse, Response},
};
use dulse_shared::{
    id::Fid,
    net::{body_budget::Charge, gateway::Caller, incoming::Incoming},
    wire::{Code, Condition, Problem, UploadResponse},
};
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use super::{
    content_headers,
    epoch_change::{FailedWrite, reopens_soon},
    error::{upload_problem, volume_not_here},
    link, manifest_upload,
    needle_path::{self, NeedlePath},
    query::Query,
    replaced::{check_cookie, intact_copy},
    s3_guard::S3Guard,
    state::PublicPort,
    stored_copy, trust,
    upload::{self, Upload},
    write_options::{Options, restore_conflict},
};
use crate::{
    engine::{
        base::is_converting,
        log::WriteError,
        needle_data::NeedleData,
        space::{is_overbooked, is_within_margin},
        volume::Volume,
    },
    format::{DataLen, NewNeedle},
    io::writer::{Put, PutOutcome},
    replication::SendAhead,
    store::arriving::{self, Arrival},
};

/// The maximum size of a needle that is written without a separate task to hold its upload budget.
/// A full queue of such needles takes only a gigabyte.
const ATTACHED_BYTES: u64 = 64 << 10;

/// Stores the needle that the path names.
pub(super) async fn write(
    state: &PublicPort,
    request: &Parts,
    body: Body,
) -> Result<Response, FailedWrite> {
    let mut body = Incoming::new(&request.headers, body);
    let response = store(state, request, &mut body).await;
    if response.is_err() {
        body.discard().await;
    }
    response
}

async fn store(
    state: &PublicPort,
    request: &Parts,
    body: &mut Incoming,
) -> Result<Response, FailedWrite> {
    let path = needle_path::decode(request.uri.path()).map_err(Problem::from)?;
    let (path, volume, options) = target(state, request, &path)?;
    check_access(state, &volume, path.fid, request).await?;
    let mode = options.put_mode(state, request, &volume, path.fid).await?;
    let _arrival = count_arrival(state, &volume, body);
    let may_compress = state.compresses;
    let mut ahead =
        SendAhead::new(&state.settings.links, &volume, body.announced_len(), may_compress);
    let is_restore = options.0.restore.is_some();
    let (mut upload, reservation) = upload::receive(
        &state.uploads,
        request,
        body,
        path.base,
        volume.dir(),
        &mut ahead,
        is_restore,
    )
    .await?;
    link::check_file(request, &mut upload.info)?;
    let file_len = upload.inspect().await?;
    let _lock = if options.0.is_chunk_manifest {
        Some(Box::pin(manifest_upload::lock_and_check(state, path.fid, &upload, is_restore)).await?)
    } else {
        None
    };
    ahead.finish(&upload.data).await;
    let part = upload.part.take();
    let failed = |problem, data: Option<NeedleData>| FailedWrite {
        problem,
        body: data.map(|data| upload::replay(&request.headers, part.as_deref(), data)),
    };
    // The record may have been damaged while the body arrived.
    if let Err(problem) = check_access(state, &volume, path.fid, request).await {
        return Err(failed(problem, Some(upload.data)));
    }
    let mut meta = options.meta(&upload, request, &volume)?;
    upload.checksums.add_to(&mut meta.pairs);
    if state.caller == Caller::Gateway {
        meta = stored_copy::accept(&request.headers, &upload, meta)?;
    }
    let needle = NewNeedle {
        key: path.fid.key,
        cookie: path.fid.cookie,
        data: std::mem::take(&mut upload.data),
        checksum: upload.checksums.whole(),
        meta,
    };
    // The other members already have the plain data of an upload that was sent ahead.
    let may_compress = may_compress && !ahead.was_received();
    let metrics = Some(state.upload_metrics.clone());
    let put = Put { mode, may_compress, metrics, abandoned: None };
    let outcome = if needle.data.data_len() <= ATTACHED_BYTES {
        let data = needle.data.clone();
        put.store(&volume, needle).await.map_err(|error| (error, Some(data)))
    } else {
        put_detached(state, volume.clone(), needle, put, reservation.into_charge(), ahead).await
    };
    match outcome
        .map_err(|(error, data)| failed(put_problem(state, request, path.fid, &error), data))?
    {
        PutOutcome::Stored => Ok(stored(upload, file_len)?),
        PutOutcome::Unchanged => Ok(unchanged(&upload)),
    }
}

/// Counts the upload towards its volume. A body of unknown length does that itself, as it arrives.
fn count_arrival(state: &PublicPort, volume: &Volume, body: &mut Incoming) -> Option<Arrival> {
    let store = &state.settings.store;
    let mut arrival = Arrival::new(store, volume.id());
    let Some(bytes) = body.announced_len() else {
        body.observe(move |bytes| arrival.grow_to(bytes));
        return None;
    };
    arrival.grow_to(bytes.min(store.shared().max_needle_bytes));
    Some(arrival)
}

fn put_problem(state: &PublicPort, request: &Parts, fid: Fid, error: &WriteError) -> Problem {
    match error {
        WriteError::Exists if link::of(request).is_some() => link::already_used(),
        WriteError::Exists => trust::refuse_overwrite(state, request),
        // Only a restore is conditional on a version of the needle.
        WriteError::NotFound => restore_conflict(fid),
        _ => upload_problem(fid, error),
    }
}

/// The checks of the needle that an upload would replace, as far as the log cannot make them.
async fn check_access(
    state: &PublicPort,
    volume: &Arc<Volume>,
    fid: Fid,
    request: &Parts,
) -> Result<(), Problem> {
    let copy = intact_copy(state, volume, fid).await?;
    if let Some(guard) = S3Guard::of(state, volume, fid) {
        Box::pin(guard.check_write(&request.headers, copy.as_ref())).await?;
    }
    check_cookie(copy.as_ref(), fid)
}

/// Stores a needle in a task of its own, which holds the upload's `charge` until the write ends,
/// even if the client disconnects. The bytes stay in memory or in a spool file until then, and an
/// error returns them.
async fn put_detached(
    state: &PublicPort,
    volume: Arc<Volume>,
    needle: NewNeedle<NeedleData>,
    put: Put,
    charge: Charge,
    ahead: SendAhead,
) -> Result<PutOutcome, (WriteError, Option<NeedleData>)> {
    let (mut sender, receiver) = oneshot::channel();
    let abandoned = CancellationToken::new();
    let _waiting = abandoned.clone().drop_guard();
    let put = Put { abandoned: Some(abandoned), ..put };
    let id = volume.id();
    let tasks = state.settings.tasks.clone();
    state.settings.tasks.spawn_contained(async move {
        let data = needle.data.clone();
        // A stopping server replicates only for clients that still wait, so such a write would never commit.
        let abandoned_at_stop = async {
            sender.closed().await;
            tasks.stopped().await;
        };
        let outcome = tokio::select! {
            outcome = put.store(&volume, needle) => outcome,
            () = abandoned_at_stop => Err(WriteError::Unknown(id)),
        };
        // The client may be gone.
        let _ = sender.send(outcome.map_err(|error| (error, Some(data.clone()))));
        drop(ahead);
        if data.is_spooled() {
            // Freeing the spool file's pages takes as long as many small requests.
            let done = tokio::task::spawn_blocking(move || drop(data)).await;
            drop(done);
        }
        drop(charge);
    });
    receiver.await.unwrap_or(Err((WriteError::Unknown(id), None)))
}

/// Validates all that is known without the body: the path, the volume and the options.
fn target<'a>(
    state: &PublicPort,
    request: &Parts,
    path: &'a str,
) -> Result<(NeedlePath<'a>, Arc<Volume>, Options), Problem> {
    let path = NeedlePath::parse(path)?;
    let query = Query::new(request.uri.query());
    refuse_replica_traffic(query)?;
    let id = path.fid.volume;
    let store = &state.settings.store;
    let volume = store.volume(id).ok_or_else(|| volume_not_here(store, id))?;
    let options = Options::parse(state, query)?;
    options.refuse_to_outlive(&volume)?;
    // Only public callers may write past a volume's size limit, with fids that were assigned before
    // it filled. A gateway takes fids by the thousand and would use up that margin, so it retries
    // in another volume instead.
    let is_promised = || {
        state.caller != Caller::Gateway && is_within_margin(&volume, arriving::bytes_for(store, id))
    };
    if options.0.restore.is_some() {
        check_coding_allows_restore(&volume)?;
    }
    let is_restorable = || options.0.restore.is_some() && volume.condition() == Condition::Full;
    let check_arrivals = || {
        let is_overbooked =
            options.0.restore.is_none() && is_overbooked(&volume, arriving::bytes_for(store, id));
        if is_overbooked { Err(volume.refusal(Condition::Full)) } else { Ok(()) }
    };
    // A volume that refuses uploads still returns 204 for an identical needle.
    if let Err(refusal) = volume.check_takes_uploads().and_then(|()| check_arrivals())
        && volume.locate(path.fid.key).is_none()
        && !is_promised()
        && !is_restorable()
        // The epoch has only just ended. The write is repeated once its body has arrived.
        && !(refusal.condition == Condition::Sealed && reopens_soon(&volume, &volume.config()))
    {
        return Err(upload_problem(path.fid, &refusal.into()));
    }
    Ok((path, volume, options))
}

fn check_coding_allows_restore(volume: &Volume) -> Result<(), Problem> {
    let config = volume.config();
    let Some(coding) = &config.coding else { return Ok(()) };
    let id = volume.id();
    if is_converting(&config) {
        let text = format!("volume {id} is {}", coding.stage.words());
        return Err(Problem::new(Code::NotReady, text));
    }
    Ok(())
}

/// Refuses SeaweedFS's `type=replicate`. Replication uses the cluster port, where peers are known
/// to be replicas.
pub(super) fn refuse_replica_traffic(query: Query<'_>) -> Result<(), Problem> {
    if query.value("type").as_deref() != Some("replicate") {
        return Ok(());
    }
    let text = "type=replicate is not supported: omit it, the servers replicate every write";
    Err(Problem::new(Code::BadRequest, text))
}

fn stored(upload: Upload, file_len: u64) -> Result<Response, Problem> {
    let headers = headers(&upload);
    let body = UploadResponse {
        name: String::from_utf8_lossy(&upload.info.name).into_owned(),
        size: file_len,
        etag: format!("{:08x}", upload.checksums.whole()),
        mime: String::from_utf8_lossy(&upload.info.mime).into_owned(),
        content_md5: upload.info.content_md5.unwrap_or_default(),
    };
    let body = serde_json::to_vec(&body)
        .map_err(|error| Problem::new(Code::Internal, error.to_string()))?;
    let mut response = (StatusCode::CREATED, headers, body).into_response();
    let json = HeaderValue::from_static("application/json");
    response.headers_mut().insert(header::CONTENT_TYPE, json);
    Ok(response)
}

fn unchanged(upload: &Upload) -> Response {
    (StatusCode::NO_CONTENT, headers(upload)).into_response()
}

fn headers(upload: &Upload) -> HeaderMap {
    let mut headers = HeaderMap::new();
    if let Ok(etag) = HeaderValue::try_from(content_headers::etag(upload.checksums.whole())) {
        headers.insert(header::ETAG, etag);
    }
    let md5 = upload.info.content_md5.as_deref().map(|md5| HeaderValue::from_bytes(md5.as_bytes()));
    if let Some(Ok(md5)) = md5 {
        headers.insert("content-md5", md5);
    }
    headers
}
