//! Bodies in the `aws-chunked` encoding.

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};

use super::store::{Store, refused};

fn headers(size: &str) -> [(&str, &str); 4] {
    [
        ("content-encoding", "aws-chunked"),
        ("x-amz-decoded-content-length", size),
        ("x-amz-trailer", "x-amz-checksum-crc32c"),
        ("x-amz-content-sha256", "STREAMING-UNSIGNED-PAYLOAD-TRAILER"),
    ]
}

fn framed(data: &str) -> String {
    let checksum = BASE64.encode(crc32c::crc32c(data.as_bytes()).to_be_bytes());
    format!("{:x}\r\n{data}\r\n0\r\nx-amz-checksum-crc32c:{checksum}\r\n\r\n", data.len())
}

#[test]
#[ignore = "scenario"]
fn scenario_one_chunk_can_hold_a_large_object() {
    let store = Store::start();
    let data = "x".repeat(17 << 20);
    store.ok("PUT /bucket/a", &headers(&data.len().to_string()), &framed(&data));
    assert!(store.text("/bucket/a") == data);
}

#[test]
fn an_anonymous_body_is_decoded_and_verified() {
    let store = Store::start();
    store.ok("PUT /bucket?acl", &[("x-amz-acl", "public-read-write")], "");
    for headers in [&headers("4")[..], &headers("4")[..3]] {
        assert_eq!(store.unsigned("PUT /bucket/a", headers, &framed("text")).status, 200);
        for (body, code) in [
            (framed("text").replace("text", "next"), "BadDigest"),
            (framed("longer"), "IncompleteBody"),
            ("4\r\nnext\r\n0\r\n\r\n".to_owned(), "IncompleteBody"),
            ("4\r\nnext\r\n".to_owned(), "IncompleteBody"),
        ] {
            refused(store.unsigned("PUT /bucket/a", headers, &body), 400, code);
        }
        let read = store.ok("GET /bucket/a", &[], "");
        assert_eq!((&*read.text(), read.header("content-encoding")), ("text", None));
    }
}
