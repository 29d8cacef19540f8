//! The routes of the public port. `master/openapi/master.json` describes all but the pages.

use axum::{
    Router,
    extract::{DefaultBodyLimit, Request, State},
    handler::Handler,
    http::{Method, Uri},
    middleware::{Next, from_fn, from_fn_with_state, map_response},
    response::{Redirect, Response},
    routing::{any, get, post},
};
use dulse_shared::{
    net::{
        caching::default_to_no_store,
        origin::{refuse_other_pages, refuse_pages},
        wrong_port::{is_s3_request, refuse_s3},
    },
    wire::{Code, Problem},
};

use super::{
    assign, events, fid_writes, health, lookup, render::no_route, state::HttpState, status, submit,
};

pub fn public_router(state: HttpState, administration: Router<HttpState>) -> Router {
    let for_s3_clients = from_fn_with_state(state.clone(), name_s3_port);
    Router::new()
        .route("/dir/assign", any(assign::assign))
        .route_layer(from_fn(refuse_pages))
        .merge(token_routes(&state))
        .merge(administration)
        .route("/dir/status", any(status::dir_status))
        .route("/vol/status", any(status::volume_status))
        .route("/cluster/status", get(status::cluster_status))
        .route("/cluster/health", get(health::cluster_health))
        .route("/cluster/erasure-coding", get(health::erasure_coding))
        .route("/ui/status.json", get(health::status_json))
        .route("/cluster/events", get(events::events))
        .route("/healthz", get(health::healthz))
        .route("/readyz", get(health::readyz))
        .route("/cluster/healthz", get(health::readyz))
        .route("/metrics", get(health::metrics))
        .route("/{fid}", any(fid_writes::relay_or_redirect).layer(for_s3_clients.clone()))
        .fallback(unknown_route.layer(for_s3_clients))
        .method_not_allowed_fallback(wrong_method)
        // Handlers that read a body limit it themselves.
        .layer(DefaultBodyLimit::disable())
        .layer(map_response(forbid_caching))
        .with_state(state)
}

/// Keeps a response out of caches, which would give one fid or token to several clients, or show a
/// state that has passed.
async fn forbid_caching(mut response: Response) -> Response {
    default_to_no_store(response.headers_mut());
    response
}

/// The routes that issue tokens or bypass them. If clients need tokens, these refuse requests from
/// web pages, which could otherwise use a trusted user's browser.
fn token_routes(state: &HttpState) -> Router<HttpState> {
    let routes = Router::new()
        .route("/dir/lookup", any(lookup::lookup))
        .route("/submit", post(submit::submit).route_layer(from_fn(refuse_other_pages)));
    if state.needs_tokens() { routes.route_layer(from_fn(refuse_pages)) } else { routes }
}

/// Middleware that refuses an S3 request sent to the master, and names the S3 port. A request for a
/// fid is still served, because a proxy may pass an S3 signature on with it.
pub async fn name_s3_port(
    State(state): State<HttpState>,
    request: Request,
    next: Next,
) -> Response {
    if is_s3_request(request.headers()) && !request.uri().path().contains(',') {
        return refuse_s3("master", state.s3_port.get().copied());
    }
    next.run(request).await
}

/// Redirects a path with redundant slashes or dots to its clean form, because some clients add a
/// slash too many. Any other path is unknown.
async fn unknown_route(uri: Uri) -> Result<Redirect, Problem> {
    let segments = uri.path().split('/').filter(|segment| !matches!(*segment, "" | "."));
    let clean = format!("/{}", segments.collect::<Vec<_>>().join("/"));
    if clean == uri.path().trim_end_matches('/') {
        return Err(no_route(uri.path()));
    }
    let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();
    Ok(Redirect::temporary(&format!("{clean}{query}")))
}

async fn wrong_method(method: Method, uri: Uri) -> Problem {
    let message = match uri.path() {
        "/submit" => {
            format!("/submit requires POST, not {method}: upload with `curl -F file=@FILE`")
        }
        "/ui/actions" => format!("/ui/actions requires POST, not {method}"),
        path => format!("{path} requires GET, not {method}"),
    };
    Problem::new(Code::MethodNotAllowed, message)
}
