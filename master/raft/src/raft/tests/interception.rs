//! Lets a test drop or delay what masters send each other.

use std::sync::Arc;

use axum::{
    Json, Router,
    body::{Body, Bytes, to_bytes},
    extract::Request,
    routing::{get, post},
};
use dulse_shared::{
    net::{call::serve_calls, feature_level::LEVELS, tasks::Tasks},
    wire::{FeatureLevel, Problem, ProblemBody, ServerLevels},
};
use futures_util::FutureExt;
use tower::ServiceExt;

use crate::raft::{
    Raft,
    transport::{routes::append, rpc::APPEND},
};

/// The routes of `raft`, and the one that founders need from the rest of a master.
pub(super) fn routes(raft: &Raft, tasks: &Tasks) -> Router {
    let applied = raft.applied.clone();
    let levels = async move || {
        Json(ServerLevels { active: applied.feature_level(), supported: FeatureLevel::HIGHEST })
    };
    raft.routes(tasks).route(LEVELS.target(), get(levels))
}

/// The routes of `raft` behind the middleware that `intercept` adds. It sees each framed append as a
/// request of its own.
pub(super) fn intercepted(
    raft: &Raft,
    tasks: &Tasks,
    intercept: impl FnOnce(Router) -> Router,
) -> Router {
    let node = raft.clone();
    let posted = move |body| APPEND.respond(body, |call| append(node, call));
    let layered = intercept(routes(raft, tasks).route(APPEND.path, post(posted)));
    let inner = layered.clone();
    let handler = Arc::new(move |body| post_append(inner.clone(), body).boxed());
    let tasks = tasks.clone();
    let calls =
        async move |request| serve_calls(request, APPEND.max_request_bytes, &tasks, handler);
    Router::new().route(APPEND.path, get(calls)).fallback_service(layered)
}

async fn post_append(routes: Router, body: Bytes) -> Result<Bytes, Problem> {
    let request = Request::post(APPEND.path).body(Body::from(body)).unwrap();
    let (head, body) = routes.oneshot(request).await.unwrap().into_parts();
    let body = to_bytes(body, usize::MAX).await.unwrap();
    if head.status.is_success() {
        return Ok(body);
    }
    let ProblemBody { code, error, .. } = serde_json::from_slice(&body).unwrap();
    Err(Problem::new(code, error))
}
