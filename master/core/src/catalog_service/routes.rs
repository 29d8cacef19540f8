//! The catalog's routes on the cluster port. Only the leader serves them; nothing is forwarded.

use std::sync::Arc;

use axum::{
    Json, Router,
    body::{Body, Bytes},
    extract::{DefaultBodyLimit, Path, Request, State},
    middleware::{self, Next},
    response::Response,
    routing::{get, post},
};
use dulse_catalog::protocol::{
    CHANGES, CLUSTER, COMMIT, COMMITS, CommitResult, EXPORT, LEVEL, ROWS, SALVAGE, SCAN, Salvage,
};
use dulse_protocol::{
    call::{decode, encode, serve_calls},
    json_request::JsonRequest,
};
use dulse_shared::{
    id::ClusterId,
    net::feature_level::caller_level,
    wire::{Commit, FeatureLevel, Page, Problem, ProblemBody, Row, Scan},
};
use futures_util::{FutureExt, future::join_all};

use super::{commit_queue::MAX_REQUEST_BYTES, service::CatalogService};

type Answer<T> = Result<Json<T>, Problem>;

impl CatalogService {
    /// Returns the catalog's routes on the cluster port, which followers and gateways call.
    #[doc(hidden)]
    pub fn routes(&self) -> Router {
        Router::new()
            .route(ROWS, post(rows).get(rows_calls))
            .route(SCAN, post(scan))
            .route(COMMIT, post(commit).get(commit_calls))
            .route(COMMITS, post(commits))
            .route(EXPORT, get(export))
            .route(&format!("{CHANGES}/{{segment}}"), get(changes))
            .route(LEVEL, post(level))
            .route(CLUSTER, post(cluster))
            .route(SALVAGE, post(salvage))
            .route_layer(middleware::from_fn_with_state(self.clone(), refuse_outdated))
            .layer(DefaultBodyLimit::max(MAX_REQUEST_BYTES))
            .with_state(self.clone())
    }
}

async fn refuse_outdated(
    State(service): State<CatalogService>,
    request: Request,
    next: Next,
) -> Result<Response, Problem> {
    admit(&service, caller_level(request.headers()))?;
    Ok(next.run(request).await)
}

/// Refuses a caller that does not support the cluster's feature level. Each framed call is checked
/// too, because the level may have risen since its connection was opened.
fn admit(service: &CatalogService, supported: FeatureLevel) -> Result<(), Problem> {
    service.raft().applied.feature_level().admit("this S3 gateway", supported)
}

async fn rows_calls(State(service): State<CatalogService>, request: Request) -> Response {
    let tasks = service.tasks().clone();
    let supported = caller_level(request.headers());
    let handler = move |body: Bytes| {
        let service = service.clone();
        let call = async move {
            admit(&service, supported)?;
            encode(&service.rows_here(&decode::<Vec<String>>(&body)?).await?)
        };
        call.boxed()
    };
    serve_calls(request, MAX_REQUEST_BYTES, &tasks, Arc::new(handler))
}

async fn commit_calls(State(service): State<CatalogService>, request: Request) -> Response {
    let tasks = service.tasks().clone();
    let supported = caller_level(request.headers());
    let handler = move |body: Bytes| {
        let service = service.clone();
        let call = async move {
            admit(&service, supported)?;
            let (expect, expect_none, rows) = decode(&body)?;
            encode(&service.commit_here(Commit { expect, expect_none, rows }).await?)
        };
        call.boxed()
    };
    serve_calls(request, MAX_REQUEST_BYTES, &tasks, Arc::new(handler))
}

async fn rows(
    State(service): State<CatalogService>,
    JsonRequest(keys): JsonRequest<Vec<String>>,
) -> Answer<Vec<Option<Row>>> {
    service.rows_here(&keys).await.map(Json)
}

async fn scan(
    State(service): State<CatalogService>,
    JsonRequest(scan): JsonRequest<Scan>,
) -> Answer<Page> {
    service.scan_here(scan).await.map(Json)
}

async fn commit(
    State(service): State<CatalogService>,
    JsonRequest(commit): JsonRequest<Commit>,
) -> Answer<bool> {
    service.commit_here(commit).await.map(Json)
}

async fn commits(
    State(service): State<CatalogService>,
    JsonRequest(commits): JsonRequest<Vec<Commit>>,
) -> Answer<Vec<CommitResult>> {
    let each = commits.into_iter().map(|commit| service.commit_here(commit));
    let body = |Problem { code, message }| ProblemBody { error: message, code, request_id: None };
    Ok(Json(join_all(each).await.into_iter().map(|held| held.map_err(body)).collect()))
}

async fn export(State(service): State<CatalogService>) -> Result<Body, Problem> {
    service.export_here(None).await
}

async fn changes(
    State(service): State<CatalogService>,
    Path(segment): Path<u64>,
) -> Result<Body, Problem> {
    service.export_here(Some(segment)).await
}

async fn level(State(service): State<CatalogService>, _: Bytes) -> Answer<FeatureLevel> {
    service.require_election()?;
    Ok(Json(service.raft().applied.feature_level()))
}

async fn cluster(State(service): State<CatalogService>, _: Bytes) -> Answer<ClusterId> {
    service.require_election()?;
    dulse_catalog::Catalog::cluster_id(&service).await.map(Json)
}

async fn salvage(State(service): State<CatalogService>, _: Bytes) -> Answer<Option<Salvage>> {
    service.require_election()?;
    service.raft().salvage_catalog().await.map(Json)
}
