//! Presigned URLs: headers in the query are signed, applied and authorized.

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use sha2::{Digest, Sha256};

use super::store::{Store, encode, refused};
use crate::s3_client::{Caller, element, hex, s3};

#[test]
fn headers_in_the_query_are_applied_and_authorized() {
    let mut store = Store::start();
    store.ok("PUT /locked", &[("x-amz-bucket-object-lock-enabled", "true")], "");
    let query = [
        ("x-amz-object-lock-legal-hold", "ON"),
        ("x-amz-meta-a", "1 2"),
        ("Content-Type", "text/x-test"),
        ("x-amz-checksum-crc32", "AAAAAA=="),
    ];
    let request = store.presign("PUT /locked/a", &query);
    assert_eq!(store.unsigned(&request, &[], "text").status, 200);
    let headers = store.ok("HEAD /locked/a", &[], "").headers;
    assert!(query[..3].iter().all(|(name, value)| headers[*name] == value));
    refused(store.unsigned(&request, &[("x-amz-meta-a", "3")], ""), 400, "InvalidRequest");

    let (_, key) =
        s3(&store.server, &["key", "add", "--bucket", "locked", "--right", "write", "--json"]);
    store.caller = Caller::new(&store.server, &serde_json::from_str(&key).unwrap());
    let message = refused(
        store.unsigned(&store.presign("PUT /locked/b", &query), &[], ""),
        403,
        "AccessDenied",
    );
    assert!(message.contains("permission `all` on bucket locked"), "{message}");
}

#[test]
fn a_signed_checksum_is_verified_unless_it_is_that_of_an_empty_body() {
    let store = Store::start();
    let text = Sha256::digest("text");
    let nothing = Sha256::digest("");
    for (name, value, code) in [
        ("x-amz-checksum-sha256", BASE64.encode(text), "BadDigest"),
        (
            "X-Amz-Checksum-Crc32c",
            BASE64.encode(crc32c::crc32c(b"text").to_be_bytes()),
            "BadDigest",
        ),
        ("X-Amz-Content-Sha256", hex(&text), "XAmzContentSHA256Mismatch"),
    ] {
        let request = store.presign("PUT /bucket/a", &[(name, &value)]);
        assert_eq!(store.unsigned(&request, &[], "text").status, 200);
        refused(store.unsigned(&request, &[], "next"), 400, code);
        assert_eq!(store.text("/bucket/a"), "text");
    }
    let query = [
        ("x-amz-checksum-sha256", &*BASE64.encode(nothing)),
        ("x-amz-sdk-checksum-algorithm", "SHA256"),
    ];
    assert_eq!(store.unsigned(&store.presign("PUT /bucket/a", &query), &[], "next").status, 200);
}

#[test]
fn sigv2_presigns_parts_and_covers_what_it_applies() {
    let store = Store::start();
    let expires = time::OffsetDateTime::now_utc().unix_timestamp() + 600;
    let signature = |signed: &str| {
        let signature = encode(&store.sign_v2(&format!("PUT\n\n\n{expires}\n{signed}")));
        format!(
            "AWSAccessKeyId={}&Expires={expires}&Signature={signature}",
            store.caller.access_key
        )
    };
    let upload = store.begin_upload("/bucket/a", &[]);
    let part = upload.replace('?', "?partNumber=1&");
    assert_eq!(
        store.unsigned(&format!("PUT {part}&{}", signature(&part)), &[], "text").status,
        200
    );
    assert_eq!(element(&store.text(&upload), "Size"), "4");

    let forged = format!(
        "PUT /bucket/b?acl=a%26versionId%3Dnull&{}",
        signature("/bucket/b?acl=a&versionId=null")
    );
    assert!(refused(store.unsigned(&forged, &[], ""), 400, "InvalidRequest").contains("ambiguous"));

    let put = format!("PUT /bucket/b?x-amz-meta-a=1&{}", signature("x-amz-meta-a:1\n/bucket/b"));
    assert_eq!(store.unsigned(&put, &[], "").status, 200);
    assert_eq!(store.ok("HEAD /bucket/b", &[], "").headers["x-amz-meta-a"], "1");
    for (added, status) in [
        ("x-amz-acl=public-read", 403),
        ("X-Amz-Copy-Source=bucket/b", 403),
        ("tagging", 403),
        ("legal-hold", 400),
    ] {
        assert_eq!(store.unsigned(&format!("{put}&{added}"), &[], "").status, status, "{added}");
    }
}

#[test]
fn a_sigv2_header_is_valid_only_around_its_date() {
    let store = Store::start();
    let now = store.ok("HEAD /bucket", &[], "").header("date").unwrap();
    for (date, status) in [(&*now, 200), ("Tue, 01 Jan 2019 00:00:00 GMT", 403)] {
        let signature = format!(
            "AWS {}:{}",
            store.caller.access_key,
            store.sign_v2(&format!("GET\n\n\n{date}\n/bucket"))
        );
        assert_eq!(
            store
                .unsigned("GET /bucket", &[("date", date), ("authorization", &signature)], "")
                .status,
            status
        );
    }
}

#[test]
fn a_sigv2_header_needs_a_valid_x_amz_date_if_it_has_one() {
    let store = Store::start();
    let now = store.ok("HEAD /bucket", &[], "").header("date").unwrap();
    let send = |date: &str| {
        let signature = store.sign_v2(&format!("GET\n\n\n\nx-amz-date:{date}\n/bucket"));
        let signature = format!("AWS {}:{signature}", store.caller.access_key);
        let headers = [("date", &*now), ("x-amz-date", date), ("authorization", &signature)];
        store.unsigned("GET /bucket", &headers, "")
    };
    for date in ["", "Bad Date", "Fri, 07 Jul 1950 21:53:04 GMT"] {
        refused(send(date), 403, "AccessDenied");
    }
    assert_eq!(send(&now).status, 200);
    assert_eq!(send(&store.credential(time::Duration::ZERO).1).status, 200);
}
