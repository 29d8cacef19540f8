//! `/submit`: assign and upload in one request.

use std::time::Duration;

use axum::{
    extract::{Request, State},
    http::{StatusCode, request::Parts},
    response::Response,
};
use dulse_shared::{
    backoff::doubled,
    id::VolumeId,
    net::{gateway::Caller, incoming::Incoming},
    wire::{Code, Problem, SubmitResponse, UploadResponse},
};

use super::{
    client_body::ClientBody,
    client_location::for_client,
    location_filter::require_known_servers,
    params::{Params, bad_request},
    relay::{Target, Upload},
    render::json,
    state::HttpState,
};
use crate::{
    assign::{AssignRequest, Assignment, has_detour},
    cluster::deaths::member_dies,
};

/// The maximum number of volumes that one upload is offered to. When a server dies, half of all
/// volumes may refuse writes until the masters notice.
const MAX_VOLUMES_TRIED: usize = 7;
/// The pause before the second volume is tried. It doubles each time, to 0.6 s in total.
const FIRST_PAUSE: Duration = Duration::from_millis(10);
/// How often an unfinished upload checks whether it should leave a stalled disk.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Stores the body, multipart or raw, under a new fid. Parameters come from the query alone: the
/// volume server, which reads the form, refuses a field that would set one.
pub(super) async fn submit(
    State(state): State<HttpState>,
    request: Request,
) -> Result<Response, Problem> {
    let (head, body) = request.into_parts();
    let incoming = Incoming::new(&head.headers, body);
    let mut body = ClientBody::new(&head.headers, incoming, state.max_needle_bytes);
    let result = assign_and_send(&state, &head, &mut body).await;
    if result.is_err() {
        Box::pin(body.discard()).await;
    }
    result
}

async fn assign_and_send(
    state: &HttpState,
    head: &Parts,
    body: &mut ClientBody,
) -> Result<Response, Problem> {
    // The upload goes to a public port, whoever submitted it.
    state.check_fid_api(Caller::Public)?;
    state.require_uploader(head)?;
    let params = Params::from_query(head.uri.query());
    // Deleting a manifest deletes whatever it lists, and this route asks for no token.
    if params.flag("cm")? {
        return Err(bad_request(
            "/submit does not store chunk manifests (cm=true): get a fid from /dir/assign?cm=true \
             and upload the manifest to it",
        ));
    }
    let wanted = params.assign_request(state)?;
    require_known_servers(state, &params)?;
    let mut upload = state.relay.receive(body).await?;
    let data_bytes = upload.length().unwrap_or(wanted.data_bytes);
    let can_balance = upload.length().is_some();
    let local_server = state.relay.local_url().filter(|_| can_balance && wanted.location.is_none());
    let wanted = AssignRequest { data_bytes, local_server, ..wanted };
    let stamp = params.value("ts");
    let (assignment, stored) = send_to_any(state, &wanted, head, stamp, &mut upload).await?;
    json(StatusCode::CREATED, &params, &response_body(&assignment, head, stored))
}

/// Sends an upload to one volume after another until one stores it. The client never learns the fid
/// of a failed attempt, so it does no harm if that write took effect.
async fn send_to_any(
    state: &HttpState,
    wanted: &AssignRequest,
    head: &Parts,
    stamp: Option<&str>,
    upload: &mut Upload<'_>,
) -> Result<(Assignment, UploadResponse), Problem> {
    let mut failed = Vec::new();
    let mut assignment = assign(state, wanted, &failed).await?;
    loop {
        let volume = assignment.fid.volume;
        let target = target(state, &assignment, head, stamp);
        let is_last = failed.len() + 1 == MAX_VOLUMES_TRIED;
        let can_rewind = upload.rewind_test();
        let detour = async {
            loop {
                tokio::time::sleep(POLL_INTERVAL).await;
                if can_rewind() && has_detour(&state.cluster, volume, &wanted.location) {
                    return;
                }
            }
        };
        let sent = tokio::select! {
            sent = state.relay.send(&target, upload) => sent,
            server = member_dies(&state.cluster, volume, target.place.server) => Err(died(&server)),
            () = detour, if !is_last => Err(stalled(volume)),
        };
        let problem = match sent {
            Ok(stored) => return Ok((assignment, stored)),
            Err(problem) => problem,
        };
        if !may_be_sent_again(&problem) || is_last {
            return Err(problem);
        }
        if !upload.rewind().await {
            return Err(not_spooled(problem));
        }
        tokio::time::sleep(doubled(FIRST_PAUSE, failed.len() as u32, Duration::MAX)).await;
        failed.push(volume);
        // The local server may be the one that fails.
        let anywhere = AssignRequest { local_server: None, ..wanted.clone() };
        assignment = match assign(state, &anywhere, &failed).await {
            // Volumes may still take smaller uploads, so this upload's own error is more
            // informative.
            Err(_) if matches!(upload, Upload::Streamed { .. }) => return Err(problem),
            assigned => assigned?,
        };
    }
}

/// Assigns a fid for `/submit`. It waits for a leader twice as long as `/dir/assign` does, because
/// a retry costs the client a whole upload.
async fn assign(
    state: &HttpState,
    wanted: &AssignRequest,
    avoid: &[VolumeId],
) -> Result<Assignment, Problem> {
    match state.assign(Caller::Public, wanted, avoid).await {
        Err(problem) if problem.code == Code::NoLeader => {
            state.assign(Caller::Public, wanted, avoid).await
        }
        assigned => assigned,
    }
}

fn died(server: &str) -> Problem {
    let message = format!(
        "volume server {server} stopped responding during the upload: upload the file again to \
         get a new fid"
    );
    Problem::new(Code::WriteUnknown, message)
}

fn stalled(volume: VolumeId) -> Problem {
    let message = format!(
        "a disk of volume {volume} stalled during the upload: upload the file again to get a new fid"
    );
    Problem::new(Code::WriteUnknown, message)
}

fn not_spooled(Problem { code, message }: Problem) -> Problem {
    let cause = "no other volume was tried, because the master had no space for a copy";
    Problem::new(code, format!("{message} ({cause})"))
}

/// Whether another volume may accept an upload that failed this way.
fn may_be_sent_again(problem: &Problem) -> bool {
    matches!(
        problem.code,
        Code::VolumeReadOnly
            | Code::VolumeFull
            | Code::VolumeUnavailable
            | Code::NotReady
            | Code::WriteUnknown
    )
}

fn target<'a>(
    state: &HttpState,
    assignment: &'a Assignment,
    head: &'a Parts,
    stamp: Option<&'a str>,
) -> Target<'a> {
    let fid = assignment.fid;
    let now_secs = state.cluster.clock.wall_secs();
    let token = state.tokens.write.as_ref().and_then(|key| key.header(fid, now_secs));
    let query = head.uri.query().unwrap_or_default();
    Target { place: &assignment.place, fid, stamp, query, headers: &head.headers, token }
}

fn response_body(assignment: &Assignment, head: &Parts, stored: UploadResponse) -> SubmitResponse {
    let server = for_client(&assignment.place, &head.headers).public_url;
    SubmitResponse {
        etag: stored.etag,
        fid: assignment.fid.to_string(),
        file_name: stored.name,
        file_url: format!("{server}/{}", assignment.fid),
        size: stored.size,
    }
}
