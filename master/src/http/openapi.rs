//! `/openapi.json` and `/openapi-volume.json`: the OpenAPI descriptions of a master and of a volume server.
//!
//! They are two documents because both servers have `/{fid}` and `/metrics`, with different meanings. Each is
//! served with the components of `common.json`, so it refers to no other file.

use axum::{extract::State, http::HeaderMap};
use dulse_master_core::http::{params::Params, render::Reply, state::HttpState};
use dulse_shared::{
    net::public_url::{is_proxy_location, request_host, with_host},
    wire::{Code, Problem},
};
use serde_json::{Map, Value};

const MASTER: &str = include_str!("../../openapi/master.json");
const VOLUME: &str = include_str!("../../openapi/volume.json");
/// The OpenAPI components that both documents share, by kind and name.
const COMMON: &str = include_str!("../../openapi/common.json");

/// Serves the master's OpenAPI document. Its server URL is relative, so it is also correct with TLS
/// and behind a proxy.
pub(super) async fn master(params: Params) -> Reply {
    params.reply(&document(MASTER)?)
}

/// Serves the volume server's OpenAPI document. Its server URL defaults to a live volume server, at
/// the address by which this client reaches it.
pub(super) async fn volume(
    State(state): State<HttpState>,
    params: Params,
    headers: HeaderMap,
) -> Reply {
    let mut document = document(VOLUME)?;
    let variables = &mut document["servers"][0]["variables"];
    variables["scheme"]["default"] = state.relay.http.url("", "").trim_end_matches("://").into();
    if let Some(address) = volume_server_address(&state, &headers) {
        variables["address"]["default"] = address.into();
    }
    params.reply(&document)
}

fn volume_server_address(state: &HttpState, headers: &HeaderMap) -> Option<String> {
    state.cluster.read(|_, topology| {
        let server = *topology.sorted_by_location(|server| server.is_alive).first()?;
        if is_proxy_location(&server.public_url) {
            return Some(server.url.clone());
        }
        Some(match request_host(headers).filter(|_| server.follows_request_host) {
            Some(host) => with_host(&server.public_url, host),
            None => server.public_url.clone(),
        })
    })
}

fn document(text: &str) -> Result<Value, Problem> {
    let invalid =
        |error| Problem::new(Code::Internal, format!("invalid OpenAPI description: {error}"));
    let mut document: Value = serde_json::from_str(text).map_err(invalid)?;
    let common: Map<String, Value> = serde_json::from_str(COMMON).map_err(invalid)?;
    for (kind, components) in &common {
        for (name, component) in components.as_object().into_iter().flatten() {
            document["components"][kind][name] = component.clone();
        }
    }
    document["info"]["version"] = env!("CARGO_PKG_VERSION").into();
    Ok(document)
}
