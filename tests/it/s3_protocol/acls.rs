//! An ACL grants what AWS's table of ACL permissions says, and no more.

use super::store::{Store, refused};
use crate::s3_client::element;

#[test]
fn a_public_bucket_exposes_only_listings_uploads_and_plain_deletes() {
    let store = Store::start();
    store.enable_versioning();
    store.ok("PUT /bucket?acl", &[("x-amz-acl", "public-read-write")], "");
    let id = store
        .ok("PUT /bucket/a", &[("x-amz-acl", "public-read")], "kept")
        .header("x-amz-version-id")
        .unwrap();
    let version = format!("/bucket/a?versionId={id}");
    let upload = store.begin_upload("/bucket/b", &[]);
    for request in [
        &*format!("DELETE {version}"),
        &format!("DELETE {upload}"),
        &format!("PUT {upload}&partNumber=1"),
        "GET /bucket/a?tagging",
        "DELETE /bucket/a?tagging",
        "GET /bucket?versioning",
        "GET /bucket?lifecycle",
    ] {
        assert!(
            refused(store.unsigned(request, &[], ""), 403, "AccessDenied").contains("permission `")
        );
    }
    let listed =
        format!("<Delete><Object><Key>a</Key><VersionId>{id}</VersionId></Object></Delete>");
    refused(store.unsigned("POST /bucket?delete", &[], &listed), 200, "AccessDenied");
    refused(
        store.unsigned("GET /bucket/a?response-content-type=text/html", &[], ""),
        400,
        "InvalidRequest",
    );

    let own = element(&store.unsigned("POST /bucket/c?uploads", &[], "").text(), "UploadId");
    for request in [
        "GET /bucket",
        "GET /bucket/a?iefix",
        "DELETE /bucket/a",
        &format!("DELETE /bucket/c?uploadId={own}"),
    ] {
        assert!(store.unsigned(request, &[], "").status < 300, "{request}");
    }
    assert_eq!(store.text(&version), "kept");
}

#[test]
fn an_acl_that_was_read_can_be_written() {
    let store = Store::start();
    store.ok("PUT /bucket/public", &[("x-amz-acl", "public-read")], "");
    store.ok("PUT /bucket/a", &[], "text");
    let acl = store.text("/bucket/public?acl");
    store.ok("PUT /bucket/a?acl", &[], &acl.replace("READ", "READ_ACP"));
    refused(store.unsigned("GET /bucket/a", &[], ""), 403, "AccessDenied");
    assert!(store.unsigned("GET /bucket/a?acl", &[], "").text().contains("READ_ACP"));
    store.ok("PUT /bucket/a?acl", &[], &acl);
    assert_eq!(store.unsigned("GET /bucket/a", &[], "").text(), "text");
}
