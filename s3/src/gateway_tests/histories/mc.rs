//! A frugal client of MinIO's admin API. Deriving a body's key costs as much as many probes, so it encrypts each
//! body once, and reads only errors, which are not encrypted.

use std::collections::BTreeMap;

use axum::body::{Body, to_bytes};
use http::Request;
use parking_lot::Mutex;
use serde_json::Value;

use crate::{
    gateway_tests::{
        memory_gateway::{Caller, MemoryGateway},
        minio_admin::ENCRYPTED,
    },
    minio_admin::cipher,
};

/// By secret key and plaintext.
static SEALED: Mutex<BTreeMap<(String, String), Vec<u8>>> = Mutex::new(BTreeMap::new());

fn seal(secret: &str, text: String) -> Vec<u8> {
    let seal = |(_, text): &(String, String)| cipher::seal(secret, text.as_bytes()).unwrap();
    SEALED.lock().entry((secret.to_owned(), text)).or_insert_with_key(seal).clone()
}

/// The status of the response to `METHOD ROUTE`, and its body unless that is encrypted.
pub(super) async fn send(
    cluster: &MemoryGateway,
    caller: &Caller,
    request: &str,
    body: &Value,
) -> (u16, Value) {
    let (method, route) = request.split_once(' ').unwrap();
    let credentials = caller.as_ref().unwrap();
    let body = match body {
        Value::Null => Vec::new(),
        _ if ENCRYPTED.iter().any(|start| route.starts_with(start)) => {
            seal(credentials.secret_access_key(), body.to_string())
        }
        _ => body.to_string().into_bytes(),
    };
    let request = Request::builder().method(method).uri(format!("/minio/admin/v3/{route}"));
    let mut request = request.header("host", "gateway").body(Body::from(body.clone())).unwrap();
    cluster.sign(&mut request, credentials, body);
    let (head, body) = cluster.respond(request).await.into_parts();
    let bytes = to_bytes(body, usize::MAX).await.unwrap();
    assert!(!head.status.is_server_error(), "{route}: {bytes:?}");
    (head.status.as_u16(), serde_json::from_slice(&bytes).unwrap_or_default())
}
