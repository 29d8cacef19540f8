//! `/submit`: assign and upload in one request.

use std::time::Duration;

use axum::{
    body::Body,
    extract::{Request, State},
    http::{StatusCode, request::Parts},
    response::Response,
};
use bytes::Bytes;
use dulse_shared::{
    net::{gateway::Caller, incoming::Incoming},
    wire::{Code, Problem, SubmitResponse, UploadResponse},
};

use super::{
    client_body::{ClientBody, Passage},
    client_location::for_client,
    location_filter::require_known_location,
    params::{Params, bad_request},
    relay::{Target, Upload},
    render::json,
    state::HttpState,
};
use crate::assign::{AssignRequest, Assignment};

/// The most volumes that a buffered body is offered to. When a server dies, half of all volumes may
/// refuse writes until the masters notice.
const MAX_VOLUMES_TRIED: usize = 7;
/// The pause before the second volume is tried. It doubles each time, to 0.6 s in total.
const FIRST_PAUSE: Duration = Duration::from_millis(10);

/// Stores the body, multipart or raw, under a new fid. Parameters come from the query alone: the
/// volume server, which reads the form, refuses a field that would set one.
pub(super) async fn submit(
    State(state): State<HttpState>,
    request: Request,
) -> Result<Response, Problem> {
    let (head, body) = request.into_parts();
    let body = ClientBody::new(Incoming::new(&head.headers, body));
    let result = assign_and_send(&state, &head, &body).await;
    if result.is_err() {
        body.discard().await;
    }
    result
}

async fn assign_and_send(
    state: &HttpState,
    head: &Parts,
    body: &ClientBody,
) -> Result<Response, Problem> {
    // The upload goes to a public port, whoever submitted it.
    state.check_fid_api(Caller::Public)?;
    let params = Params::from_query(head.uri.query());
    // Deleting a manifest deletes whatever it lists, and this route asks for no token.
    if params.flag("cm")? {
        return Err(bad_request(
            "/submit does not store chunk manifests (cm=true): get a fid from /dir/assign?cm=true \
             and upload the manifest to it",
        ));
    }
    let wanted = params.assign_request(state)?;
    require_known_location(state, &wanted.location)?;
    let max_needle_bytes = state.max_needle_bytes;
    let upload = state.relay.receive(&head.headers, body, max_needle_bytes).await?;
    let stamp = params.value("ts");
    let (assignment, stored) = match upload {
        Upload::Kept { bytes, _permit } => {
            let wanted = AssignRequest { data_bytes: bytes.len() as u64, ..wanted };
            send_to_any(state, &wanted, head, stamp, &bytes).await?
        }
        Upload::Streamed { length } => {
            let data_bytes = length.unwrap_or(wanted.data_bytes);
            let wanted = AssignRequest { data_bytes, ..wanted };
            let assignment = state.assign(Caller::Public, &wanted, &[]).await?;
            let target = target(state, &assignment, head, stamp);
            let passage = Passage::begin();
            let body = Body::from_stream(body.chunks(max_needle_bytes, passage.clone()));
            let stored = state.relay.send(&target, body, length, &passage).await?;
            (assignment, stored)
        }
    };
    json(StatusCode::CREATED, &params, &response_body(&assignment, head, stored))
}

/// Tries one volume after another while they refuse.
async fn send_to_any(
    state: &HttpState,
    wanted: &AssignRequest,
    head: &Parts,
    stamp: Option<&str>,
    bytes: &Bytes,
) -> Result<(Assignment, UploadResponse), Problem> {
    let mut refused = Vec::new();
    loop {
        let assignment = state.assign(Caller::Public, wanted, &refused).await?;
        let target = target(state, &assignment, head, stamp);
        let passage = Passage::begin();
        match state.relay.send(&target, bytes.clone().into(), None, &passage).await {
            Ok(stored) => return Ok((assignment, stored)),
            // The client never learns this fid, so it does no harm if the write took effect.
            Err(problem)
                if may_be_sent_again(&problem) && refused.len() + 1 < MAX_VOLUMES_TRIED =>
            {
                tokio::time::sleep(FIRST_PAUSE * (1 << refused.len())).await;
                refused.push(assignment.fid.volume);
            }
            Err(problem) => return Err(problem),
        }
    }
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
