//! Virtual-hosted and path-style requests.

use super::store::{FIRST_PART, Store, refused};
use crate::{harness::Server, s3_client::element};

#[test]
fn a_host_under_localhost_names_the_bucket() {
    let store = Store::start();
    let host = [("host", "bucket.localhost:8333")];
    store.ok("PUT /photos", &[], "");
    store.ok("PUT /photos/a.md", &[], "other");
    store.ok("PUT /photos/a.md", &host, "mine");
    assert_eq!(store.text("/bucket/photos/a.md"), "mine");
    store.ok("DELETE /photos/a.md", &host, "");
    assert_eq!(store.text("/photos/a.md"), "other");
    refused(store.unsigned("GET /healthz", &host, ""), 403, "AccessDenied");
}

#[test]
fn the_longest_configured_domain_wins() {
    let store = Store::with(Server::builder().flag("--s3-domain=example.test,store.example.test"));
    store.ok("PUT /bucket/a", &[("host", "store.example.test")], "text");
    for host in ["bucket.example.test", "Bucket.Store.Example.Test.:80"] {
        assert_eq!(store.ok("GET /a", &[("host", host)], "").text(), "text");
    }
}

#[test]
fn a_completed_upload_has_a_url_as_its_location() {
    let store = Store::start();
    let upload = store.begin_upload("/bucket/a%20b", &[]);
    store.ok(&format!("PUT {upload}&partNumber=1"), &[], "text");
    let done = store.ok(&format!("POST {upload}"), &[("x-forwarded-proto", "https")], FIRST_PART);
    assert_eq!(
        element(&done.text(), "Location"),
        format!("https://{}/bucket/a%20b", store.caller.host)
    );
}

#[test]
fn a_rewritten_host_is_named_in_the_signature_error() {
    let store = Store::start();
    let answer = store.unsigned(&store.presign("GET /bucket", &[]), &[("host", "upstream")], "");
    let message = refused(answer, 403, "SignatureDoesNotMatch");
    assert!(message.contains("proxy") && message.contains("upstream"), "{message}");
}
