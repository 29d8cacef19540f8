//! Inputs that would have no effect are refused, and change nothing.

use super::store::{Store, refused};

#[test]
fn an_upload_with_an_unimplemented_header_is_refused() {
    let store = Store::start();
    store.ok("PUT /bucket/a", &[], "kept");
    for header @ (name, _) in [
        ("x-amz-checksum-sha512", "AAAA"),
        ("x-amz-meta-snowball-auto-extract", "true"),
        ("x-amz-server-side-encryption-context", "eyJhIjoiYiJ9"),
        ("x-amz-write-offset-bytes", "4"),
        ("x-amz-not-invented-yet", "1"),
        ("content-range", "bytes 0-2/4"),
        ("if-unmodified-since", "Tue, 01 Jan 2019 00:00:00 GMT"),
    ] {
        let message =
            refused(store.signed("PUT /bucket/a", &[header], "new"), 501, "NotImplemented");
        assert!(message.contains(name), "{message}");
    }
    refused(
        store.signed("PUT /bucket/a", &[("x-amz-storage-class", "FAST")], ""),
        400,
        "InvalidStorageClass",
    );
    refused(store.signed("PUT /bucket/a?append&position=4", &[], ""), 501, "NotImplemented");
    assert_eq!(store.text("/bucket/a"), "kept");
}

#[test]
fn protection_that_a_bucket_would_not_get_is_refused() {
    let store = Store::start();
    let mfa = "<VersioningConfiguration><MfaDelete>Enabled</MfaDelete><Status>Enabled</Status></VersioningConfiguration>";
    refused(store.signed("PUT /bucket?versioning", &[], mfa), 501, "NotImplemented");
    let lock = [("x-amz-bucket-object-lock-enabled", "true")];
    refused(store.signed("PUT /bucket", &lock, ""), 409, "BucketAlreadyOwnedByYou");
    assert!(!store.text("/bucket?versioning").contains("Enabled"));
}

#[test]
fn what_clients_send_without_meaning_it_is_accepted() {
    let store = Store::start();
    store.ok("PUT /bucket/a", &[("x-amz-tagging", "k=v")], "text");
    let empty = ("x-amz-checksum-crc32", "AAAAAA==");
    store.ok(
        "PUT /bucket/b",
        &[("x-amz-copy-source", "bucket/a"), ("x-amz-tagging-count", "1"), empty],
        "",
    );
    assert_eq!(store.ok("GET /bucket/b", &[empty], "").text(), "text");

    // MinIO's SDKs document such a URL for uploads.
    let upload = store.presign("PUT /bucket/c", &[("response-content-type", "application/json")]);
    assert_eq!(store.unsigned(&upload, &[], "{}").status, 200);
    assert_eq!(store.text("/bucket/c"), "{}");
}
