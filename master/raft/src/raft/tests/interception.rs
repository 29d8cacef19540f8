//! Lets a test drop or delay what masters send each other.

use std::sync::Arc;

use axum::{
    Json, Router,
    body::{Body, Bytes, to_bytes},
    extract::Request,
    routing::{get, post},
};
use dulse_shared::{
    net::{call::serve_calls, tasks::Tasks},
    wire::{FeatureLevel, Problem, ProblemBody, ServerLevels},
};
use futures_util::FutureExt;
use tower::ServiceExt;

use crate::raft::{
    Raft,
    transport::{
        routes::{MAX_APPEND_BYTES, append},
        rpc::APPEND,
    },
};

/// The routes of `raft`, and the one that founders need from the rest of a master.
pub(super) fn routes(raft: &Raft, tasks: &Tasks) -> Router {
    let applied = raft.applied.clone();
    let levels = async move || {
        Json(ServerLevels { active: applied.feature_level(), supported: FeatureLevel::HIGHEST })
    };
    raft.routes(tasks).route(ServerLevels::ROUTE, get(levels))
}

/// The routes of `raft` behind the middleware that `intercept` adds. It sees each framed append as a
/// request of its own.
pub(super) fn intercepted(
    raft: &Raft,
    tasks: &Tasks,
    intercept: impl FnOnce(Router) -> Router,
) -> Router {
    let layered =
        intercept(routes(raft, tasks).route(APPEND, post(append).with_state(raft.clone())));
    let inner = layered.clone();
    let handler = Arc::new(move |body| post_append(inner.clone(), body).boxed());
    let tasks = tasks.clone();
    let calls = async move |request| serve_calls(request, MAX_APPEND_BYTES, &tasks, handler);
    Router::new().route(APPEND, get(calls)).fallback_service(layered)
}

async fn post_append(routes: Router, body: Bytes) -> Result<Bytes, Problem> {
    let request = Request::post(APPEND).body(Body::from(body)).unwrap();
    let (head, body) = routes.oneshot(request).await.unwrap().into_parts();
    let body = to_bytes(body, usize::MAX).await.unwrap();
    if head.status.is_success() {
        return Ok(body);
    }
    let ProblemBody { code, error, .. } = serde_json::from_slice(&body).unwrap();
    Err(Problem::new(code, error))
}
