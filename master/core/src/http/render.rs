//! The response types of handlers, and their JSON encoding. JSON is compact, or indented by two
//! spaces if the request has `pretty`.

use axum::{
    Json,
    body::Body,
    http::{HeaderValue, StatusCode, header},
    response::Response,
};
use dulse_shared::wire::{Code, Problem};
use serde::Serialize;

use super::params::Params;

pub type Reply = Result<Response, Problem>;
pub type JsonReply<T> = Result<Json<T>, Problem>;

impl Params {
    /// Encodes `value` as a JSON response with status 200, indented if the request has `pretty`.
    pub fn reply(&self, value: &impl Serialize) -> Reply {
        json(StatusCode::OK, self, value)
    }
}

pub(super) fn json(status: StatusCode, params: &Params, value: &impl Serialize) -> Reply {
    let text = if params.has("pretty") {
        serde_json::to_vec_pretty(value)
    } else {
        serde_json::to_vec(value)
    };
    let text = text.map_err(|error| {
        let message = format!("cannot encode the response as JSON: {error}");
        Problem::new(Code::Internal, message)
    })?;
    let mut response = Response::new(Body::from(text));
    *response.status_mut() = status;
    let kind = HeaderValue::from_static("application/json");
    response.headers_mut().insert(header::CONTENT_TYPE, kind);
    Ok(response)
}

/// The error for an unknown path.
pub fn no_route(path: &str) -> Problem {
    let message = format!("unknown path {path} on this master; the status page is at /ui");
    Problem::new(Code::NoRoute, message)
}
