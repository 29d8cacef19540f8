//! Serves the S3 console on a port of its own.
//!
//! This port is often public, as MinIO's console port is, so it serves only the page and its
//! assets. The browser gets all data from the S3 port, with the user's key.

use askama::Template;
use axum::{
    Router,
    extract::Request,
    http::{StatusCode, Uri, header},
    middleware::{Next, from_fn},
    response::Response,
    routing::get,
};
use dulse_shared::{
    net::{
        pages::{PageFrame, page},
        wrong_port::{is_s3_request, refuse_s3},
    },
    wire::Problem,
};

use super::{assets, frame::frame, ui};

/// The paths that serve the console page. They include those of MinIO's console, so that bookmarks
/// keep working.
const PAGE_PATHS: [&str; 5] = ["/", "/browser", "/login", "/ui", "/ui/s3"];

#[derive(Template)]
#[template(path = "console_alone.html")]
struct ConsolePage {
    frame: PageFrame,
    s3_port: u16,
    is_open: bool,
}

/// The routes of a console whose gateway listens on `s3_port`.
pub fn console_routes(s3_port: u16) -> Router {
    let assets = Router::new()
        .route("/ui/{asset}", get(assets::assets))
        // Health checks that are written for MinIO often use this port.
        .route("/minio/health/live", get(async || StatusCode::OK));
    let with_page = |routes: Router, path| {
        routes.route(path, get(async move |uri: Uri| console(s3_port, &uri)))
    };
    let routes = PAGE_PATHS.into_iter().fold(assets, with_page);
    routes.layer(from_fn(move |request: Request, next: Next| async move {
        if is_s3_request(request.headers()) {
            return refuse_s3("console", Some(s3_port));
        }
        next.run(request).await
    }))
}

fn console(s3_port: u16, uri: &Uri) -> Result<Response, Problem> {
    let mut response =
        page(ConsolePage { frame: frame("", uri), s3_port, is_open: false }.render())?;
    response.headers_mut().insert(header::CONTENT_SECURITY_POLICY, ui::FILES_POLICY);
    Ok(response)
}
