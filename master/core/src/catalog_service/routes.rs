//! The catalog's routes on the cluster port. Only the leader serves them; nothing is forwarded.

use axum::{
    Json, Router,
    body::{Body, Bytes},
    extract::{DefaultBodyLimit, Path, Request, State},
    middleware::{self, Next},
    response::Response,
    routing::get,
};
use dulse_catalog::protocol::{
    CHANGES, CLUSTER, COMMIT, COMMIT_CALLS, EXPORT, LEVEL, MAX_REQUEST_BYTES, ROWS, ROWS_CALLS,
    SALVAGE, SCAN, SCAN_CALLS, Salvage,
};
use dulse_shared::{
    id::ClusterId,
    net::{feature_level::caller_level, json_request::JsonRequest, route::TypedRouter},
    wire::{Commit, FeatureLevel, Page, Problem, Row, Scan},
};
use futures_util::{FutureExt, future::ready};

use super::service::CatalogService;

type Answer<T> = Result<Json<T>, Problem>;

impl CatalogService {
    /// Returns the catalog's routes on the cluster port, which followers and gateways call.
    pub fn routes(&self) -> Router {
        Router::new()
            .post(ROWS, rows)
            .post(SCAN, scan)
            .post(COMMIT, commit)
            .route(ROWS_CALLS.path, get(rows_calls))
            .route(SCAN_CALLS.path, get(scan_calls))
            .route(COMMIT_CALLS.path, get(commit_calls))
            .get(EXPORT, export)
            .route(CHANGES.join("{segment}").target(), get(changes))
            .post(LEVEL, level)
            .post(CLUSTER, cluster)
            .post(SALVAGE, salvage)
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
    service.raft().applied.feature_level().admit("this gateway or command", supported)
}

/// Serves the framed calls on the connection of `request` with `execute`.
fn serve_calls<F: Future<Output = Result<Bytes, Problem>> + Send + 'static>(
    service: &CatalogService,
    request: Request,
    execute: fn(CatalogService, Bytes) -> F,
) -> Response {
    let supported = caller_level(request.headers());
    let served = service.clone();
    service.call_threads().serve(request, move |body| match admit(&served, supported) {
        Ok(()) => execute(served.clone(), body).boxed(),
        Err(problem) => ready(Err(problem)).boxed(),
    })
}

async fn rows_calls(State(service): State<CatalogService>, request: Request) -> Response {
    serve_calls(&service, request, |service, body| {
        ROWS_CALLS.respond(body, |keys| async move { service.rows_here(&keys).await })
    })
}

async fn scan_calls(State(service): State<CatalogService>, request: Request) -> Response {
    serve_calls(&service, request, |service, body| {
        SCAN_CALLS.respond(body, |scan| async move { service.scan_here(scan).await })
    })
}

async fn commit_calls(State(service): State<CatalogService>, request: Request) -> Response {
    serve_calls(&service, request, |service, body| {
        COMMIT_CALLS.respond(body, |call| async move { service.commit_here(call.into()).await })
    })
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

async fn export(State(service): State<CatalogService>) -> Result<Body, Problem> {
    service.export_here(None).await
}

async fn changes(
    State(service): State<CatalogService>,
    Path(segment): Path<u64>,
) -> Result<Body, Problem> {
    service.export_here(Some(segment)).await
}

async fn level(State(service): State<CatalogService>, _: JsonRequest<()>) -> Answer<FeatureLevel> {
    service.require_election()?;
    Ok(Json(service.raft().applied.feature_level()))
}

async fn cluster(State(service): State<CatalogService>, _: JsonRequest<()>) -> Answer<ClusterId> {
    service.require_election()?;
    dulse_catalog::Catalog::cluster_id(&service).await.map(Json)
}

async fn salvage(
    State(service): State<CatalogService>,
    _: JsonRequest<()>,
) -> Answer<Option<Salvage>> {
    service.require_election()?;
    service.raft().salvage_catalog().await.map(Json)
}
