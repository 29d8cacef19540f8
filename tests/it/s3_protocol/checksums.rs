//! What a client declares about a multipart object or an XML body is verified.

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};

use super::store::{FIRST_PART, Store, refused};
use crate::s3_client::element;

#[test]
fn a_completion_verifies_its_size_and_a_checksum_without_a_part_count() {
    let store = Store::start();
    let upload = store.begin_upload("/bucket/a", &[("x-amz-checksum-algorithm", "CRC32C")]);
    store.ok(&format!("PUT {upload}&partNumber=1"), &[], "text");
    let composite =
        BASE64.encode(crc32c::crc32c(&crc32c::crc32c(b"text").to_be_bytes()).to_be_bytes());
    let complete = |header| store.signed(&format!("POST {upload}"), &[header], FIRST_PART);
    let wrong_count = format!("{composite}-2");
    refused(complete(("x-amz-mp-object-size", "5")), 400, "InvalidRequest");
    refused(complete(("x-amz-checksum-type", "FULL_OBJECT")), 400, "BadDigest");
    refused(complete(("x-amz-checksum-crc32c", "AAAAAA==")), 400, "BadDigest");
    refused(complete(("x-amz-checksum-crc32c", &wrong_count)), 400, "BadDigest");
    let done = complete(("x-amz-checksum-crc32c", &composite)).text();
    assert_eq!(element(&done, "ChecksumCRC32C"), format!("{composite}-1"));
}

#[test]
fn a_corrupt_list_of_keys_deletes_nothing() {
    let store = Store::start();
    store.ok("PUT /bucket/a", &[], "kept");
    for (header, code) in [
        (("content-md5", "AAAAAAAAAAAAAAAAAAAAAA=="), "BadDigest"),
        (("x-amz-checksum-crc32", "AAAAAA=="), "BadDigest"),
        (("x-amz-content-sha256", &*"0".repeat(64)), "XAmzContentSHA256Mismatch"),
    ] {
        refused(
            store.signed(
                "POST /bucket?delete",
                &[header],
                "<Delete><Object><Key>a</Key></Object></Delete>",
            ),
            400,
            code,
        );
    }
    assert_eq!(store.text("/bucket/a"), "kept");
}
