//! POST uploads: every field acts, and is validated, as in a PUT.

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use serde_json::{Value, json};

use super::store::{Pairs, Store, refused};
use crate::{
    http::Answer,
    s3_client::{element, elements},
};

/// Sends a POST upload that was signed 20 minutes ago, with unquoted field names as .NET sends
/// them.
fn post(store: &Store, fields: Pairs, conditions: &[Value], after_file: Pairs) -> Answer {
    let (credential, date) = store.credential(time::Duration::minutes(20));
    let signing = [
        ("x-amz-algorithm", "AWS4-HMAC-SHA256"),
        ("x-amz-credential", &credential),
        ("x-amz-date", &date),
    ];
    let covered = signing.iter().chain(fields).filter(|(name, _)| *name != "x-amz-meta-uncovered");
    let open = covered.map(|(name, _)| json!(["starts-with", format!("${name}"), ""]));
    let conditions: Vec<Value> =
        open.chain([json!({"bucket": "bucket"})]).chain(conditions.to_vec()).collect();
    let policy = BASE64.encode(
        json!({"expiration": "2200-01-01T00:00:00Z", "conditions": conditions}).to_string(),
    );
    let rest = [
        ("policy", &*policy),
        ("x-amz-signature", &store.sign_v4(&credential, &policy)),
        ("file; filename=a.txt", "text"),
    ];
    let part = |(name, value)| {
        format!("--b\r\nContent-Disposition: form-data; name={name}\r\n\r\n{value}\r\n")
    };
    let body: String =
        [fields, &signing, &rest, after_file].concat().into_iter().map(part).collect();
    store.unsigned(
        "POST /bucket?X-Progress-ID=1&t=1893456000",
        &[("content-type", "multipart/form-data; boundary=\"b\"")],
        &(body + "--b--\r\n"),
    )
}

#[test]
fn every_field_acts() {
    let store = Store::start();
    let fields = [
        ("key", "up/${filename}"),
        ("acl", "public-read"),
        ("Content-Type", "text/x-test"),
        ("Content-MD5", ""),
        ("x-amz-meta-a", "1"),
        (
            "tagging",
            "<Tagging><TagSet><Tag><Key>k</Key><Value>v w</Value></Tag></TagSet></Tagging>",
        ),
        ("success_action_status", "201"),
    ];
    let created = post(&store, &fields, &[], &[("submit", "Upload")]);
    assert_eq!((created.status, &*element(&created.text(), "Key")), (201, "up/a.txt"));
    let read = crate::http::get(&created.header("location").unwrap());
    assert_eq!(read.text(), "text");
    assert_eq!(read.headers["content-type"], "text/x-test");
    assert_eq!(read.headers["x-amz-meta-a"], "1");
    assert_eq!(element(&store.text("/bucket/up/a.txt?tagging"), "Value"), "v w");
}

#[test]
fn an_invalid_form_stores_nothing() {
    let store = Store::start();
    let key = ("key", "a");
    refused(post(&store, &[("key", &"k".repeat(1_500))], &[], &[]), 400, "KeyTooLongError");
    refused(post(&store, &[key], &[], &[("acl", "private")]), 400, "MalformedPOSTRequest");
    for (field, status, code) in [
        (("acl", "unknown"), 400, "InvalidArgument"),
        (("bucket", "other"), 403, "AccessDenied"),
        (("key", "b"), 400, "MalformedPOSTRequest"),
        (("x-amz-checksum-crc32", "AAAAAA=="), 400, "BadDigest"),
        (("success_action_redirect", "no URL"), 400, "InvalidArgument"),
        (("x-ignore-a", &*"x".repeat(70_000)), 400, "MaxPostPreDataLengthExceededError"),
        (("x-amz-meta-uncovered", "1"), 403, "AccessDenied"),
        (("x-amz-grant-read", "id=a"), 400, "InvalidArgument"),
        (("x-amz-copy-source", "bucket/b"), 501, "NotImplemented"),
    ] {
        refused(post(&store, &[key, field], &[], &[]), status, code);
    }
    for (condition, status, code) in [
        (json!({"bucket": "other"}), 403, "AccessDenied"),
        (json!(["content-length-range", 0, 3]), 400, "EntityTooLarge"),
        (json!(["content-length-range", 5, 9]), 400, "EntityTooSmall"),
        (json!(["content-length-range", "0", 3.0]), 400, "EntityTooLarge"),
        (json!(["content-length-range", 0, "9 MB"]), 400, "InvalidPolicyDocument"),
        (json!({"bucket": "bucket", "key": "other"}), 403, "AccessDenied"),
    ] {
        refused(post(&store, &[key], &[condition], &[]), status, code);
    }
    assert!(elements(&store.text("/bucket"), "Key").is_empty());
}
