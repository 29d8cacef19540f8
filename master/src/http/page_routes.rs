//! The routes of the public port that serve pages and administration.

use axum::{
    Router,
    extract::{Request, State},
    http::{Method, StatusCode},
    middleware::{Next, from_fn, from_fn_with_state},
    response::Response,
    routing::{any, get, post},
};
use dulse_master_core::http::{routes::name_s3_port, state::HttpState};
use dulse_shared::{
    net::origin::refuse_pages,
    wire::{Code, Problem},
};

use super::{
    actions, admin_auth, assets, collection, collection_list, file_pages, grow, openapi, restart,
    server_list, ui, vacuum, volume_detail,
};

pub fn page_routes(state: &HttpState) -> Router<HttpState> {
    Router::new()
        .route("/vol/grow", any(grow::grow))
        .route("/vol/vacuum", any(vacuum::vacuum))
        .route("/col/delete", any(collection::delete))
        .route_layer(from_fn_with_state(state.clone(), refuse_administration))
        .route_layer(from_fn(refuse_pages))
        .route("/collection/info", any(collection::info))
        .route("/cluster/collections", get(collection_list::as_json))
        .route("/cluster/volumes/{id}", get(volume_detail::as_json))
        .route("/cluster/safe-to-stop", get(restart::safe_to_stop))
        .route("/openapi.json", get(openapi::master))
        .route("/openapi-volume.json", get(openapi::volume))
        .route("/favicon.ico", get(async || StatusCode::NO_CONTENT))
        .route("/", get(ui::cluster).layer(from_fn_with_state(state.clone(), name_s3_port)))
        .route("/ui", get(ui::cluster))
        .route("/ui/", get(ui::cluster))
        .route("/ui/index.html", get(ui::cluster))
        .route("/ui/volumes", get(ui::volumes))
        .route("/ui/volumes/{id}", get(volume_detail::as_page))
        .route("/ui/collections", get(collection_list::as_page))
        .route("/ui/actions", post(actions::act))
        .route("/ui/events", get(ui::events))
        .route("/ui/servers", get(server_list::as_page))
        .route("/ui/fids", get(file_pages::files))
        .route("/ui/s3", get(ui::files))
        // The console's former address, kept for bookmarks.
        .route("/ui/files", get(ui::files))
        .route("/ui/history.json", get(ui::history))
        .route("/ui/s3-history.json", get(ui::s3_history))
        .route("/ui/{asset}", get(assets::assets))
}

/// Guards the administrative routes. They are disabled if uploads need JWTs or S3 keys, and
/// otherwise require the admin token if one is configured, or else a trusted client.
async fn refuse_administration(
    State(state): State<HttpState>,
    request: Request,
    next: Next,
) -> Result<Response, Problem> {
    let (head, body) = request.into_parts();
    // SeaweedFS's clients use GET, but a link checker's HEAD must change nothing.
    if head.method.is_safe() && head.method != Method::GET {
        let message = format!("{} requires GET or POST, not {}", head.uri.path(), head.method);
        return Err(Problem::new(Code::MethodNotAllowed, message));
    }
    let why = match state.tokens.write {
        _ if state.s3_only => "by --s3-only",
        Some(_) => "when uploads require a JWT",
        None => {
            match state.admin_key {
                Some(_) => admin_auth::check_token(&state, &head.headers)?,
                None if head.uri.path() == "/col/delete" => {
                    state.require_collection_deleter(&head)?;
                }
                None => state.require_trust(&head, head.uri.path())?,
            }
            return Ok(next.run(Request::from_parts(head, body)).await);
        }
    };
    let message = format!(
        "{} is disabled {why}: use the `dulse volume` and `dulse collection` commands",
        head.uri.path()
    );
    Err(Problem::new(Code::Forbidden, message))
}
