//! A checksum that is first named at the completion of an upload is verified and stored.

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use sha2::{Digest, Sha256};

use super::store::{FIRST_PART, Store, refused};
use crate::s3_encryption::SSE_C;

const CRC32: &str = "x-amz-checksum-crc32";
const MODE: (&str, &str) = ("x-amz-checksum-mode", "ENABLED");

fn crc32(data: &[u8]) -> [u8; 4] {
    let mut crc = flate2::Crc::new();
    crc.update(data);
    crc.sum().to_be_bytes()
}

#[test]
#[ignore = "scenario"]
fn scenario_the_crc32_of_the_whole_object_is_verified_however_its_parts_were_sent() {
    let store = Store::start();
    // The first part has two needles.
    let parts = ["0123456789".repeat(850_000), "the end".to_owned()];
    let right = BASE64.encode(crc32(parts.concat().as_bytes()));
    let list = FIRST_PART.replace("</Part>", "</Part><Part><PartNumber>2</PartNumber></Part>");
    for (sse, of_parts) in
        [(&[][..], &[][..]), (&[], &[("x-amz-sdk-checksum-algorithm", "CRC32")]), (SSE_C, &[])]
    {
        let upload = store.begin_upload("/bucket/a", sse);
        for (number, part) in (1..).zip(&parts) {
            store.ok(&format!("PUT {upload}&partNumber={number}"), &[sse, of_parts].concat(), part);
        }
        let complete = format!("POST {upload}");
        let wrong = [sse, &[(CRC32, "AAAAAA==")]].concat();
        assert!(refused(store.signed(&complete, &wrong, &list), 400, "BadDigest").contains(&right));
        if sse == SSE_C {
            refused(store.signed(&complete, &[(CRC32, &right)], &list), 400, "InvalidRequest");
        }
        store.ok(&complete, &[sse, &[(CRC32, &right)]].concat(), &list);
        let headers = store.ok("HEAD /bucket/a", &[sse, &[MODE]].concat(), "").headers;
        assert_eq!(headers[CRC32], right);
        assert_eq!(headers["x-amz-checksum-type"], "FULL_OBJECT");
    }
}

#[test]
fn other_kinds_of_late_checksums_are_verified_too() {
    let store = Store::start();
    let begin = |headers| {
        let upload = store.begin_upload("/bucket/a", headers);
        store.ok(&format!("PUT {upload}&partNumber=1"), &[], "text");
        format!("POST {upload}")
    };
    let sha256 = BASE64.encode(Sha256::digest("text"));
    let of_part = BASE64.encode(crc32(b"text"));
    let composite = BASE64.encode(crc32(&crc32(b"text"))) + "-1";
    for header @ (name, value) in [("x-amz-checksum-sha256", &*sha256), (CRC32, &composite)] {
        store.ok(&begin(&[]), &[header], FIRST_PART);
        assert_eq!(store.ok("HEAD /bucket/a", &[MODE], "").headers[name], value);
    }

    let listed = |checksum: &str| {
        FIRST_PART.replace("<Part>", &format!("<Part><ChecksumCRC32>{checksum}</ChecksumCRC32>"))
    };
    let complete = begin(&[]);
    refused(store.signed(&complete, &[], &listed("AAAAAA==")), 400, "InvalidPart");
    store.ok(&complete, &[], &listed(&of_part));

    let complete = begin(&[("x-amz-checksum-algorithm", "SHA1")]);
    refused(store.signed(&complete, &[(CRC32, &of_part)], FIRST_PART), 400, "InvalidRequest");
}
