//! Reads the parameters of `/submit`, and chooses between one needle and chunks.

use axum::{
    extract::{Request, State},
    http::{StatusCode, request::Parts},
    response::Response,
};
use dulse_shared::{
    net::{gateway::Caller, incoming::Incoming},
    size::ByteSize,
    wire::{Code, Problem, SubmitResponse, UploadResponse, chunk_mark},
};

use super::{
    attempts::{Submission, send_to_any},
    chunked,
    leftovers::Leftovers,
};
use crate::{
    assign::{AssignRequest, Assignment},
    http::{
        client_body::ClientBody,
        client_location::for_client,
        location_filter::require_known_servers,
        params::{Params, bad_request},
        render::json,
        state::HttpState,
    },
};

/// Stores the body, multipart or raw, under a new fid. Parameters come from the query alone: a
/// form's field that would set one is refused.
pub(in crate::http) async fn submit(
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
    if params.value(chunk_mark::PARAMETER).is_some() {
        return Err(bad_request(
            "/submit stores whole files (chunkOf): upload a chunk to a fid from /dir/assign",
        ));
    }
    let wanted = params.assign_request(state)?;
    require_known_servers(state, &params)?;
    let submission = Submission {
        state,
        wanted: &wanted,
        headers: &head.headers,
        query: head.uri.query().unwrap_or_default(),
        stamp: params.value("ts"),
        chunk_of: None,
    };
    let (assignment, stored) = store(submission, head, body).await?;
    json(StatusCode::CREATED, &params, &response_body(&assignment, head, stored))
}

/// Stores the body as one needle, or in chunks if it is too large for that.
async fn store(
    submission: Submission<'_>,
    head: &Parts,
    body: &mut ClientBody,
) -> Result<(Assignment, UploadResponse), Problem> {
    let state = submission.state;
    let length = body.announced_length();
    if length.is_none_or(|length| length <= state.max_needle_bytes) {
        let refusal = match store_whole(submission, body).await {
            Err(problem) if problem.code == Code::TooLarge => problem,
            stored => return stored,
        };
        if length.is_some() {
            return Err(refusal);
        }
        if !body.rewind().await {
            return Err(too_large_without_copy(state.max_needle_bytes));
        }
    }
    Box::pin(chunked::store(submission, head, body)).await
}

async fn store_whole(
    submission: Submission<'_>,
    body: &mut ClientBody,
) -> Result<(Assignment, UploadResponse), Problem> {
    let Submission { state, wanted, .. } = submission;
    let mut upload = state.relay.receive(body).await?;
    let data_bytes = upload.length().unwrap_or(wanted.data_bytes);
    let can_balance = upload.length().is_some() && wanted.location.is_none();
    let local_server = if can_balance { state.relay.local_url() } else { None };
    let wanted = &AssignRequest { data_bytes, local_server, ..wanted.clone() };
    let leftovers = Leftovers::new(state);
    let stored = send_to_any(Submission { wanted, ..submission }, &mut upload, &leftovers).await;
    stored.inspect(|(assignment, _)| leftovers.forget(assignment.fid))
}

fn too_large_without_copy(max_needle_bytes: u64) -> Problem {
    let message = format!(
        "the upload exceeds {}, and the master had no space for a copy from which to split it; \
         nothing was stored: send it again with a Content-Length",
        ByteSize(max_needle_bytes)
    );
    Problem::new(Code::TooLarge, message)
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
