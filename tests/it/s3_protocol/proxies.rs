//! `--trusted-proxies`. The test plays the proxy: it connects from 127.0.0.1 and sends its headers.

use std::{fs, time::Duration};

use super::store::{Store, refused};
use crate::harness::{Server, eventually};

const POLICY: &str = r#"{"Version": "2012-10-17", "Statement": [
    {"Effect": "Allow", "Principal": "*", "Action": "s3:ListBucket", "Resource": "arn:aws:s3:::bucket",
     "Condition": {"Bool": {"aws:SecureTransport": true}, "NotIpAddress": {"aws:SourceIp": "192.0.2.0/24"}}},
    {"Effect": "Allow", "Principal": "*", "Action": "s3:PutObject", "Resource": "arn:aws:s3:::bucket/*",
     "Condition": {"IpAddress": {"aws:SourceIp": "198.51.100.7"}}}]}"#;

fn list(store: &Store, client: &str, scheme: &str) -> u16 {
    let headers = [("x-forwarded-for", client), ("x-forwarded-proto", scheme)];
    store.unsigned("GET /bucket", &headers, "").status
}

fn upload_form(store: &Store, client: &str) -> u16 {
    let part = |name| format!("--b\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n");
    let form = format!("{}a\r\n{}text\r\n--b--\r\n", part("key"), part("file"));
    let headers =
        [("content-type", "multipart/form-data; boundary=b"), ("x-forwarded-for", client)];
    store.unsigned("POST /bucket", &headers, &form).status
}

#[test]
fn policies_and_the_access_log_see_the_client_of_a_trusted_proxy() {
    let scratch = tempfile::tempdir().unwrap();
    let config = scratch.path().join("dulse.toml");
    let log = scratch.path().join("access.log");
    fs::write(&config, "trusted-proxies = [\"10.0.0.0/8\", \"127.0.0.1\"]").unwrap();
    let builder = Server::builder().flag(format!("--config={}", config.display()));
    let store = Store::with(builder.flag(format!("--s3-access-log={}", log.display())));
    store.ok("PUT /bucket?policy", &[], POLICY);

    assert_eq!(list(&store, "198.51.100.7", "https"), 200);
    assert_eq!(list(&store, "198.51.100.7", "http"), 403);
    assert_eq!(list(&store, "198.51.100.7, 192.0.2.5, 10.1.1.1", "https"), 403);
    assert_eq!(upload_form(&store, "198.51.100.7"), 204);
    let unknown = store.unsigned("GET /bucket", &[("x-forwarded-for", "unknown")], "");
    assert!(refused(unknown, 400, "InvalidRequest").contains("X-Forwarded-For"));
    eventually("the client in the log", Duration::from_secs(30), || {
        fs::read_to_string(&log).unwrap().contains(r#""remote":"192.0.2.5""#).then_some(())
    });
}

#[test]
fn the_headers_of_another_peer_are_ignored() {
    let store = Store::with(Server::builder().env("DULSE_TRUSTED_PROXIES", "10.0.0.0/8, ::1"));
    store.ok("PUT /bucket?policy", &[], POLICY);
    assert_eq!(list(&store, "198.51.100.7", "https"), 403);
    assert_eq!(upload_form(&store, "198.51.100.7"), 403);
}

#[test]
fn an_invalid_proxy_is_refused_at_the_start() {
    let output = Server::builder().flag("--trusted-proxies=127.0.0.1,nginx").run_to_exit();
    let text = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(2), "{text}");
    assert!(text.contains("--trusted-proxies: invalid entry \"nginx\""), "{text}");
}
