//! The headers, ETags and errors of encrypted objects, and a bucket's default.

use super::{
    ALGORITHM, KEY_ID, KeyFile, SSE_C, SSE_KMS, SSE_S3, for_read, put_parts, start, start_with,
};
use crate::{
    harness::Server,
    s3_client::{PART_BYTES, element, elements},
    s3_protocol::store::{Pairs, refused},
};

const HELLO_MD5: &str = "\"5d41402abc4b2a76b9719d911017c592\"";
const HELLO_CRC32: (&str, &str) = ("x-amz-checksum-crc32", "NhCmhg==");

fn default_of(content: &str) -> String {
    format!(
        "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault>{content}\
         </ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>"
    )
}

#[test]
#[ignore = "scenario"]
fn scenario_every_mode_serves_ranges_parts_checksums_and_copies() {
    let (keys, _) = KeyFile::with(["default", "payroll"]);
    let store = start_with(&keys);
    let first = "a".repeat(PART_BYTES + 1);
    for sse in [SSE_S3, SSE_KMS, SSE_C] {
        let get = |target: &str, more: Pairs| {
            store.ok(&format!("GET /bucket/{target}"), &[for_read(sse), more].concat(), "")
        };
        let put = store.ok("PUT /bucket/small", &[sse, &[HELLO_CRC32]].concat(), "hello");
        let read = get("small", &[("x-amz-checksum-mode", "ENABLED")]);
        assert_eq!(read.text(), "hello");
        for answer in [put, read] {
            for (name, value) in sse.iter().chain([&HELLO_CRC32]) {
                let expected = if name.ends_with("customer-key") { None } else { Some(*value) };
                assert_eq!(answer.header(name).as_deref(), expected, "{name}");
            }
            assert_eq!(answer.header("etag").as_deref() == Some(HELLO_MD5), sse != SSE_C);
        }

        put_parts(&store, "/bucket/large", sse, &[&first, "the end"]);
        assert_eq!(get("large", &[("range", "bytes=-9")]).text(), "aathe end");
        assert_eq!(get("large?partNumber=2", &[]).text(), "the end");

        let source_key = for_read(sse).iter();
        let source_key: Vec<_> = source_key
            .map(|(name, value)| (name.replace("amz", "amz-copy-source"), *value))
            .collect();
        let mut copy = vec![("x-amz-copy-source", "bucket/large"), SSE_S3[0]];
        copy.extend(source_key.iter().map(|(name, value)| (&**name, *value)));
        store.ok("PUT /bucket/large", &copy, "");
        assert!(store.text("/bucket/large") == first.clone() + "the end");
    }
}

#[test]
fn listings_and_conditions_use_the_md5_of_the_plaintext() {
    let (keys, _) = KeyFile::with(["default"]);
    let store = start_with(&keys);
    for (key, sse) in [("a", &[][..]), ("b", SSE_S3), ("c/d", SSE_S3), ("e", &[]), ("f", SSE_S3)] {
        store.ok(&format!("PUT /bucket/{key}"), sse, "hello");
    }
    let upload = store.begin_upload("/bucket/parts", SSE_S3);
    store.ok(&format!("PUT {upload}&partNumber=1"), &[], "hello");
    for (target, count) in [
        ("/bucket?list-type=2", 5),
        ("/bucket?delimiter=%2F&max-keys=4", 3),
        ("/bucket?versions", 5),
        (&upload, 1),
    ] {
        let listing = store.text(target).replace("&quot;", "\"");
        assert_eq!(elements(&listing, "ETag"), vec![HELLO_MD5; count], "{target}");
        assert_eq!(elements(&listing, "Size"), vec!["5"; count], "{target}");
    }
    assert_eq!(store.signed("GET /bucket/b", &[("if-none-match", HELLO_MD5)], "").status, 304);
    let copy = [("x-amz-copy-source", "bucket/b"), ("x-amz-copy-source-if-match", HELLO_MD5)];
    store.ok("PUT /bucket/copy", &copy, "");
    let overwrite = [SSE_S3[0], ("if-match", HELLO_MD5)];
    store.ok("PUT /bucket/b", &overwrite, "changed");
    refused(store.signed("PUT /bucket/b", &overwrite, "again"), 412, "PreconditionFailed");
}

#[test]
fn a_request_whose_encryption_cannot_be_honoured_stores_nothing() {
    let (keys, _) = KeyFile::with(["default"]);
    let store = start_with(&keys);
    let cases: [(Pairs, u16, &str); 7] = [
        (&[(ALGORITHM, "aws:kms:dsse")], 400, "InvalidArgument"),
        (&SSE_KMS[1..], 400, "InvalidArgument"),
        (SSE_KMS, 400, "KMS.NotFoundException"),
        (&SSE_C[..2], 400, "InvalidArgument"),
        (&[SSE_C[0], SSE_C[1], (SSE_C[2].0, "AAAA")], 400, "InvalidArgument"),
        (&[SSE_C, SSE_S3].concat(), 400, "InvalidArgument"),
        (
            &[SSE_S3[0], ("x-amz-server-side-encryption-context", "eyJhIjoiYiJ9")],
            501,
            "NotImplemented",
        ),
    ];
    for (headers, status, code) in cases {
        for request in ["PUT /bucket/a", "POST /bucket/a?uploads"] {
            let message = refused(store.signed(request, headers, ""), status, code);
            assert!(!message.contains(SSE_C[1].1), "{message}");
        }
    }
    refused(store.unsigned("PUT /bucket/a", &[(ALGORITHM, "ROT13")], ""), 403, "AccessDenied");
    refused(store.signed("GET /bucket/a", &[], ""), 404, "NoSuchKey");

    let plain = store.begin_upload("/bucket/a", &[]);
    for (sse, code) in [(SSE_S3, "InvalidArgument"), (SSE_C, "InvalidRequest")] {
        refused(store.signed(&format!("PUT {plain}&partNumber=1"), sse, "secret"), 400, code);
    }
    assert!(!store.text(&plain).contains("<Part>"));
}

#[test]
fn a_bucket_default_covers_every_way_to_write() {
    let (keys, _) = KeyFile::with(["default", "payroll"]);
    let store = start_with(&keys);
    let kms = |name| {
        default_of(&format!(
            "<SSEAlgorithm>aws:kms</SSEAlgorithm><KMSMasterKeyID>{name}</KMSMasterKeyID>"
        ))
    };
    let key_of = |key: &str| {
        let read = store.ok(&format!("GET /bucket/{key}"), &[], "");
        assert_eq!(read.text(), "text");
        read.header(KEY_ID)
    };
    store.ok("PUT /bucket/before", &[], "text");
    refused(
        store.signed("PUT /bucket?encryption", &[], &kms("typo")),
        400,
        "KMS.NotFoundException",
    );
    store.ok("PUT /bucket?encryption", &[], &kms("payroll"));
    assert_eq!(element(&store.text("/bucket?encryption"), "KMSMasterKeyID"), "payroll");

    store.ok("PUT /bucket/put", &[], "text");
    store.ok("PUT /bucket/copy", &[("x-amz-copy-source", "bucket/before")], "");
    put_parts(&store, "/bucket/parts", &[], &["text"]);
    store.ok("PUT /bucket?acl", &[("x-amz-acl", "public-read-write")], "");
    let form = "--b\r\nContent-Disposition: form-data; name=key\r\n\r\nform\r\n--b\r\n\
                Content-Disposition: form-data; name=file\r\n\r\ntext\r\n--b--\r\n";
    store.unsigned("POST /bucket", &[("content-type", "multipart/form-data; boundary=b")], form);
    for key in ["put", "copy", "parts", "form"] {
        assert_eq!(key_of(key).as_deref(), Some("payroll"), "{key}");
    }
    store.ok("PUT /bucket/own", &SSE_KMS[..1], "text");
    assert_eq!(key_of("own").as_deref(), Some("default"));

    store.ok("DELETE /bucket?encryption", &[], "");
    let absent = store.signed("GET /bucket?encryption", &[], "");
    refused(absent, 404, "ServerSideEncryptionConfigurationNotFoundError");
    store.ok("PUT /bucket/after", &[], "text");
    assert_eq!([key_of("before"), key_of("after")], [None, None]);
}

#[test]
fn nothing_is_decrypted_or_logged_by_accident() {
    let (keys, _) = KeyFile::with(["default", "payroll"]);
    let store = start(Server::builder().flag(keys.flag()).env("RUST_LOG", "info,dulse_s3=trace"));
    store.ok("PUT /bucket/a", SSE_KMS, "hello");
    let replace = [("x-amz-copy-source", "bucket/a"), ("x-amz-metadata-directive", "REPLACE")];
    store.ok("PUT /bucket/a", &replace, "");
    assert_eq!(store.ok("HEAD /bucket/a", &[], "").header(KEY_ID).unwrap(), "payroll");
    refused(store.signed("PUT /bucket/b", &[(ALGORITHM, "")], "hello"), 400, "InvalidArgument");
    store.ok("PUT /bucket/c", SSE_C, "hello");
    assert!(!store.server.stderr().contains(SSE_C[1].1));
}

#[test]
fn an_empty_context_and_no_blocked_type_ask_for_nothing() {
    let (keys, _) = KeyFile::with(["default", "payroll"]);
    let store = start_with(&keys);
    let context = [("x-amz-server-side-encryption-context", "e30=")];
    store.ok("PUT /bucket/a", &[SSE_KMS, &context].concat(), "hello");
    assert_eq!(store.text("/bucket/a"), "hello");
    for (blocked, status) in [("NONE", 200), ("SSE-C", 501)] {
        let end = format!(
            "<BlockedEncryptionTypes><EncryptionType>{blocked}</EncryptionType></BlockedEncryptionTypes></Rule>"
        );
        let document = default_of("<SSEAlgorithm>AES256</SSEAlgorithm>").replace("</Rule>", &end);
        assert_eq!(store.signed("PUT /bucket?encryption", &[], &document).status, status);
    }
}
