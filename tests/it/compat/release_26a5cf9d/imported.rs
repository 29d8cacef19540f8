//! A drive of MinIO that the release has imported is served as the release left it.
//!
//! `tests/fixtures/write_imported.py` deleted a user and a bucket policy after the import, so a second import
//! would change the responses.

use std::collections::BTreeMap;

use reqwest::Method;
use serde::Deserialize;
use serde_json::Value;

use super::RELEASE;
use crate::{
    compat::release_stores::{Exchange, Unpacked},
    deployment::{
        minio::url,
        minio_data::{ALLOWED, assert_serves_what_minio_did, root, started},
        minio_quirks::KMS,
    },
};

#[derive(Deserialize)]
struct Expected {
    /// The credentials, by access key.
    keys: BTreeMap<String, Value>,
    exchanges: Vec<Exchange>,
}

/// Unpacking changes the times of MinIO's files, so the server must also arrive at the release's fingerprint.
#[test]
fn an_imported_drive_is_served_without_a_second_import() {
    let unpacked = Unpacked::new(RELEASE, "imported");
    let expected: Expected = unpacked.expected();
    let drive = unpacked.path().join("drive");
    let server = started(&["server", drive.to_str().unwrap()], &[ALLOWED, KMS]);

    let s3_url = url(&server, "S3");
    expected.exchanges.iter().for_each(|exchange| exchange.verify(&s3_url, &expected.keys));
    let root = root(&server);
    assert_serves_what_minio_did(&root);
    root.put("/plain/upgraded", b"after the upgrade".to_vec());
    assert_eq!(root.get("/plain/upgraded").text(), "after the upgrade");
    assert!(!server.stderr().contains("contains MinIO's data"), "{}", server.stderr());
    for name in ["DATA-IS-IN-.dulse.txt", ".dulse/minio-inventory"] {
        assert!(drive.join(name).exists(), "{name}");
    }

    // The release ignored MinIO's key, so the store does not depend on it until its operator opts in.
    let encrypted = [("x-amz-server-side-encryption", "AES256")];
    let answer = root.send(Method::PUT, "/plain/encrypted", &encrypted, Vec::new());
    assert!(answer.text().contains("is not active"), "{}", answer.text());
}
