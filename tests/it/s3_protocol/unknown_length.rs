//! Bodies that declare no length.

use std::{
    io::{Read, Write},
    net::{Shutdown, TcpStream},
    time::Duration,
};

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use md5::{Digest, Md5};

use super::store::{FIRST_PART, Store, refused};
use crate::{s3_client::hex, s3_encryption::SSE_C};

const CHUNKED: (&str, &str) = ("transfer-encoding", "chunked");

fn public_store() -> Store {
    let store = Store::start();
    store.ok("PUT /bucket?acl", &[("x-amz-acl", "public-read-write")], "");
    store
}

/// An anonymous request whose body has not ended.
fn begin(store: &Store, request: &str, headers: &str, chunk: &str) -> TcpStream {
    let mut stream = TcpStream::connect(&store.caller.host).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(50))).unwrap();
    let head = format!("{request} HTTP/1.1\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n");
    let text = format!("{head}{headers}\r\n{:x}\r\n{chunk}\r\n", chunk.len());
    stream.write_all(text.as_bytes()).unwrap();
    stream
}

fn response(mut stream: TcpStream) -> String {
    let mut text = String::new();
    // A server that reads no further may reset the connection after its response.
    let _ = stream.read_to_string(&mut text);
    text
}

#[test]
#[ignore = "scenario"]
fn scenario_objects_and_parts_are_stored_like_those_with_a_length() {
    let store = Store::start();
    for (sse, size) in [(&[][..], 1), (&[], 850_000), (SSE_C, 1), (SSE_C, 60_000)] {
        let data = "0123456789".repeat(size);
        let headers = [sse, &[CHUNKED]].concat();
        let etag = store.ok("PUT /bucket/a", &headers, &data).header("etag").unwrap();
        assert!(sse == SSE_C || etag == format!("\"{}\"", hex(&Md5::digest(&data))));
        let upload = store.begin_upload("/bucket/b", sse);
        store.ok(&format!("PUT {upload}&partNumber=1"), &headers, &data);
        store.ok(&format!("POST {upload}"), &headers, FIRST_PART);
        for key in ["a", "b"] {
            assert!(store.ok(&format!("GET /bucket/{key}"), sse, "").text() == data);
        }
    }
}

#[test]
fn framing_is_removed_and_never_stored() {
    let store = Store::start();
    let encoding = ("content-encoding", "aws-chunked");
    let trailer = [CHUNKED, encoding, ("x-amz-trailer", "x-amz-checksum-crc32c")];
    let framed = |data: &str| {
        let checksum = BASE64.encode(crc32c::crc32c(b"text").to_be_bytes());
        format!("4\r\n{data}\r\n0\r\nx-amz-checksum-crc32c:{checksum}\r\n\r\n")
    };
    store.ok("PUT /bucket/a", &trailer, &framed("text"));
    for (headers, status, code) in [
        (&trailer[..], 400, "BadDigest"),
        (&[CHUNKED, encoding], 411, "MissingContentLength"),
        (&[encoding, ("x-amz-decoded-content-length", "four")], 400, "InvalidArgument"),
        (&[("x-amz-decoded-content-length", "4")], 400, "IncompleteBody"),
    ] {
        refused(store.signed("PUT /bucket/a", headers, &framed("next")), status, code);
    }
    assert_eq!(store.text("/bucket/a"), "text");
}

#[test]
fn a_truncated_or_corrupt_body_changes_nothing() {
    let store = public_store();
    let data = "x".repeat(600_000);
    store.ok("PUT /bucket/a", &[], "kept");
    let stream = begin(&store, "PUT /bucket/a", "", &data);
    stream.shutdown(Shutdown::Write).unwrap();
    assert!(!response(stream).starts_with("HTTP/1.1 2"));
    for (header, code) in [
        (("content-md5", "AAAAAAAAAAAAAAAAAAAAAA=="), "BadDigest"),
        (("x-amz-content-sha256", &*"0".repeat(64)), "XAmzContentSHA256Mismatch"),
    ] {
        refused(store.signed("PUT /bucket/a", &[CHUNKED, header], &data), 400, code);
    }
    assert_eq!(store.text("/bucket/a"), "kept");
}

#[test]
fn a_quota_stops_an_upload_before_it_ends() {
    let store = public_store();
    store.ok("PUT /bucket?quota", &[], "<Quota><MaxBytes>4</MaxBytes></Quota>");
    refused(store.signed("PUT /bucket/a", &[CHUNKED], "12345"), 403, "QuotaExceeded");
    store.ok("PUT /bucket/a", &[CHUNKED], "1234");
    let refusal = response(begin(&store, "PUT /bucket/b", "", &"x".repeat((8 << 20) + 1)));
    assert!(refusal.contains("QuotaExceeded"), "{refusal}");
}
