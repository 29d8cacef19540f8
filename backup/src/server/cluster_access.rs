//! The requests of a restore of fids, which go to the volume servers' cluster ports.

use std::{sync::Arc, time::Duration};

use axum::{
    http::{Method, Request},
    response::Response,
};
use dulse_s3::HttpTransport;
use dulse_shared::{
    id::Fid,
    wire::{Code, Problem},
};
use dulse_volume::http::reupload::{NeedleRequest, successful};

/// The timeout of a request, before time is added for its body. A server may queue an upload for a
/// minute before it reports that it is overloaded.
const BASE_TIMEOUT: Duration = Duration::from_secs(90);
/// The lowest upload rate that a request's timeout allows for.
const MIN_BYTES_PER_SEC: u64 = 128 << 10;

/// A transport to any volume server, which forwards what it cannot serve itself.
pub(crate) struct ClusterAccess(pub(crate) Arc<dyn HttpTransport>);

impl ClusterAccess {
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
