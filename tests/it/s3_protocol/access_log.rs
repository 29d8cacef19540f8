//! What operators see of requests: the access log, the server's log and metrics.

mod changes;
mod files;
mod queries;

use std::time::Duration;

use serde_json::{Value, json};

use super::store::Store;
use crate::{
    harness::{Server, eventually},
    http::get,
};

#[test]
fn each_request_is_logged_and_counted_without_its_secrets() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let store =
        Store::with(Server::builder().flag(format!("--s3-access-log={}", file.path().display())));
    store.ok("PUT /bucket/a%0Ab", &[], "text");
    let presigned = store.presign("GET /bucket/a%0Ab", &[]);
    let id = store.unsigned(&presigned, &[], "").header("x-amz-request-id").unwrap();
    let log = eventually("the last line", Duration::from_secs(30), || {
        let log = std::fs::read_to_string(file.path()).ok();
        log.filter(|log| log.contains(&id) && log.ends_with('\n'))
    });
    assert_eq!(log.lines().filter(|line| !line.contains(r#""source":"#)).count(), 3, "{log}");
    let line: Value =
        serde_json::from_str(log.lines().find(|line| line.contains(&id)).unwrap()).unwrap();
    let fields = ["principal", "operation", "bucket", "key", "status", "bytes_sent", "remote"]
        .map(|name| &line[name]);
    assert_eq!(
        json!(fields),
        json!([store.caller.access_key, "GetObject", "bucket", "a\nb", 200, 4, "127.0.0.1"])
    );
    assert!(line["latency_ms"].as_f64().unwrap() > 0.0);
    assert!(
        !log.contains(presigned.rsplit('=').next().unwrap())
            && !log.contains(&store.caller.secret_key)
    );

    let metrics = get(&format!("{}/metrics", store.server.master_url())).text();
    assert!(
        metrics.contains(r#"dulse_s3_requests_total{operation="PutObject",status="200"} 1"#),
        "{metrics}"
    );
    assert!(metrics.contains(r#"dulse_s3_received_bytes_total{operation="PutObject"} 4"#));
}

#[test]
fn a_server_error_is_logged_with_its_cause() {
    let store = Store::with(Server::builder().flag("--default-replication=001"));
    let answer = store.signed("PUT /bucket/a", &[], "text");
    assert_eq!(answer.status, 503);
    let id = answer.header("x-amz-request-id").unwrap();
    let line = eventually("a log line", Duration::from_secs(30), || {
        store.server.stderr().lines().find(|line| line.contains(&id)).map(str::to_owned)
    });
    assert!(line.contains("PutObject") && line.contains("volume"), "{line}");
}
