//! `dulse restore`: objects, buckets and files come back from a backup into a running cluster.

mod buckets;
mod fids;
mod objects;
mod omissions;

use std::path::Path;

use serde_json::json;

use super::commands::{administer, command};
use crate::{
    harness::{Server, run},
    s3_client::{Caller, elements},
    s3_protocol::store::Store,
};

/// Runs `dulse restore WORDS --from DIR`, and asserts its exit code and phrases of its output.
#[track_caller]
fn restore(server: &Server, dir: &Path, words: &str, code: i32, phrases: &[&str]) -> String {
    let output = run(command(server, &format!("restore {words} --from")).arg(dir));
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(output.status.code(), Some(code), "{text}");
    for phrase in phrases {
        assert!(text.contains(phrase), "no {phrase:?} in: {text}");
    }
    text
}

/// Adds an access key that may create buckets, for this user if there is one.
pub(super) fn add_key(store: &Store, flags: &str) -> Caller {
    let added = administer(&store.server, &format!("s3 key add{flags}"));
    let mut words = added.split_whitespace();
    let key = json!({"access_key": words.next(), "secret_key": words.next()});
    Caller::new(&store.server, &key)
}

/// Deletes a bucket with all its versions.
pub(super) fn destroy(store: &Store, bucket: &str) {
    let listing = store.text(&format!("/{bucket}?versions"));
    for (key, id) in elements(&listing, "Key").iter().zip(elements(&listing, "VersionId")) {
        store.ok(&format!("DELETE /{bucket}/{key}?versionId={id}"), &[], "");
    }
    store.ok(&format!("DELETE /{bucket}"), &[], "");
}
