//! Server-side encryption: its requests, what reaches the disks, and the life of master keys.

mod at_rest;
mod master_keys;
mod requests;
mod secret_keys;

use std::{path::PathBuf, time::Duration};

use reqwest::Method;
use serde_json::json;
use tempfile::TempDir;

use crate::{
    harness::{Server, ServerBuilder, dulse, run},
    s3_client::{Caller, element},
    s3_protocol::store::{Pairs, Store},
};

const LIMIT: Duration = Duration::from_secs(30);
const ALGORITHM: &str = "x-amz-server-side-encryption";
const KEY_ID: &str = "x-amz-server-side-encryption-aws-kms-key-id";
pub const SSE_S3: Pairs = &[(ALGORITHM, "AES256")];
pub const SSE_KMS: Pairs = &[(ALGORITHM, "aws:kms"), (KEY_ID, "payroll")];
const CUSTOMER_KEY: &str = "a customer key of 32 characters!";
pub const SSE_C: Pairs = &[
    ("x-amz-server-side-encryption-customer-algorithm", "AES256"),
    ("x-amz-server-side-encryption-customer-key", "YSBjdXN0b21lciBrZXkgb2YgMzIgY2hhcmFjdGVycyE="),
    ("x-amz-server-side-encryption-customer-key-md5", "OdyhORVUJz12diiouiwxug=="),
];
/// A key that is not stored, and so works without the key file.
const ROOT_KEY: [(&str, &str); 2] =
    [("DULSE_S3_ACCESS_KEY", "root"), ("DULSE_S3_SECRET_KEY", "the root's secret")];

pub struct KeyFile(TempDir);

impl KeyFile {
    /// Creates a key file with these master keys, and returns it with their fingerprints.
    pub fn with<const N: usize>(names: [&str; N]) -> (Self, [String; N]) {
        let file = Self(tempfile::tempdir().unwrap());
        let fingerprints = names.map(|name| file.add(name));
        (file, fingerprints)
    }

    fn path(&self) -> PathBuf {
        self.0.path().join("keys")
    }

    pub fn flag(&self) -> String {
        format!("--s3-key-file={}", self.path().display())
    }

    /// Adds a version of a master key, and returns its fingerprint.
    fn add(&self, name: &str) -> String {
        let added =
            run(dulse().args(["s3", "master-key", "add", name, "--key-file"]).arg(self.path()));
        assert!(added.status.success(), "{added:?}");
        String::from_utf8(added.stdout).unwrap().split(' ').nth(2).unwrap().to_owned()
    }
}

/// A server with the root key, and a bucket.
fn start(builder: ServerBuilder) -> Store {
    let server = ROOT_KEY.iter().fold(builder, |it, (name, value)| it.env(name, value)).start();
    let key = json!({"access_key": ROOT_KEY[0].1, "secret_key": ROOT_KEY[1].1});
    let store = Store { caller: Caller::new(&server, &key), server };
    store.ok("PUT /bucket", &[], "");
    store
}

pub fn start_with(keys: &KeyFile) -> Store {
    start(Server::builder().flag(keys.flag()))
}

/// The headers that a read of an object with this encryption needs.
fn for_read(sse: Pairs) -> Pairs {
    if sse == SSE_C { sse } else { &[] }
}

fn put_parts(store: &Store, path: &str, sse: Pairs, parts: &[&str]) {
    let upload = store.begin_upload(path, sse);
    let mut list = String::new();
    for (number, part) in (1..).zip(parts) {
        let put = store.ok(&format!("PUT {upload}&partNumber={number}"), for_read(sse), part);
        let etag = put.header("etag").unwrap();
        list += &format!("<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>");
    }
    let list = format!("<CompleteMultipartUpload>{list}</CompleteMultipartUpload>");
    let done = store.caller.send(Method::POST, &upload, &[], list.into()).text();
    assert!(element(&done, "ETag").contains(&format!("-{}", parts.len())), "{done}");
}
