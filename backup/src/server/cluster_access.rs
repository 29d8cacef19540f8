//! The requests of a restore of fids, which go to the volume servers' cluster ports.

use std::{sync::Arc, time::Duration};

use axum::{
    body::to_bytes,
    http::{Method, Request, StatusCode},
    response::Response,
};
use dulse_s3::HttpTransport;
use dulse_shared::{
    id::Fid,
    protocol::needle_restore::{self, RestoreMode},
    wire::{Code, Problem, ProblemBody},
};

use super::upload::NeedleRequest;

/// The timeout of a request, before time is added for its body. A server may queue an upload for a
/// minute before it reports that it is overloaded.
const BASE_TIMEOUT: Duration = Duration::from_secs(90);
/// The lowest upload rate that a request's timeout allows for.
const MIN_BYTES_PER_SEC: u64 = 128 << 10;
/// The maximum size of an error's body, which is one message.
const MAX_PROBLEM_BYTES: usize = 64 << 10;

/// A transport to any volume server, which forwards what it cannot serve itself.
pub(crate) struct ClusterAccess(pub(crate) Arc<dyn HttpTransport>);

impl ClusterAccess {
    /// Sends a backup's needle, on the condition `mode`.
    pub(crate) async fn put(
        &self,
        fid: Fid,
        mut upload: NeedleRequest,
        mode: RestoreMode,
    ) -> Result<Response, Problem> {
        upload.query = format!("{}&{}={}", upload.query, needle_restore::PARAMETER, mode.word());
        self.send(Method::PUT, fid, upload).await
    }

    /// Sends a request once. The error is `NotFound` if the needle's volume exists and lacks the
    /// needle.
    pub(crate) async fn send(
        &self,
        method: Method,
        fid: Fid,
        request: NeedleRequest,
    ) -> Result<Response, Problem> {
        let NeedleRequest { query, headers, body, body_bytes } = request;
        let timeout = BASE_TIMEOUT + Duration::from_secs(body_bytes / MIN_BYTES_PER_SEC);
        let request = Request::builder().method(method).uri(format!("/{fid}?{query}")).body(body);
        let mut request =
            request.map_err(|error| Problem::new(Code::BadRequest, error.to_string()))?;
        *request.headers_mut() = headers;
        let response = tokio::time::timeout(timeout, self.0.ask(request)).await;
        let timed_out = |_| Problem::new(Code::VolumeUnavailable, "the request timed out");
        successful(response.map_err(timed_out)?).await
    }
}

async fn successful(response: Response) -> Result<Response, Problem> {
    let status = response.status();
    if status.is_success() {
        return Ok(response);
    }
    // An error from this process is an extension, and has no body yet.
    if let Some(problem) = response.extensions().get::<Problem>() {
        return Err(problem.clone());
    }
    let body = to_bytes(response.into_body(), MAX_PROBLEM_BYTES).await;
    Err(match body.as_deref().map(serde_json::from_slice::<ProblemBody>) {
        Ok(Ok(problem)) => Problem::new(problem.code, problem.error),
        Ok(Err(_)) if status == StatusCode::NOT_FOUND => {
            Problem::new(Code::NotFound, "no such needle")
        }
        _ => Problem::new(Code::VolumeUnavailable, format!("a volume server returned {status}")),
    })
}
