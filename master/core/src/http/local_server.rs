//! The volume server in the master's own process, which `/submit` calls without a connection.

use std::sync::Arc;

use axum::{
    body::{Body, to_bytes},
    http::Request,
    response::Response,
};
use dulse_shared::{
    net::server::Answer,
    wire::{Code, Problem, ProblemBody, UploadResponse},
};
use futures_util::{FutureExt, future::BoxFuture};

/// The maximum size of an upload's response, which repeats little more than the file's name and
/// type.
const MAX_RESPONSE_BYTES: usize = 1 << 20;

pub struct LocalServer {
    /// The volume server's advertised `host:port`.
    pub url: String,
    routes: Box<dyn Fn(Request<Body>) -> BoxFuture<'static, Response> + Send + Sync>,
}

impl LocalServer {
    pub fn new(url: &str, public_routes: impl Answer) -> Self {
        let shared = Arc::new(public_routes);
        let routes = Box::new(move |request| {
            let routes = shared.clone();
            async move { routes.answer(request).await }.boxed()
        });
        Self { url: url.to_owned(), routes }
    }

    pub(super) async fn upload(&self, request: Request<Body>) -> Result<UploadResponse, Problem> {
        let (mut head, body) = (self.routes)(request).await.into_parts();
        // An error has a body only if another server sent it.
        if let Some(problem) = head.extensions.remove::<Problem>() {
            return Err(problem);
        }
        let body = to_bytes(body, MAX_RESPONSE_BYTES).await.map_err(unknown_outcome)?;
        if head.status.is_success() {
            return serde_json::from_slice(&body).map_err(unknown_outcome);
        }
        let problem: ProblemBody = serde_json::from_slice(&body).map_err(unknown_outcome)?;
        Err(Problem::new(problem.code, problem.error))
    }
}

pub(super) fn unknown_outcome(cause: impl std::fmt::Display) -> Problem {
    let message = format!(
        "the outcome of the upload is unknown: {cause}; upload the file again to get a new fid"
    );
    Problem::new(Code::WriteUnknown, message)
}
