//! Data directories, temporary files and backups hold no plaintext, and suffice with the key file.

use std::{fs, path::Path, process::Command};

use md5::{Digest, Md5};
use serde_json::Value;

use super::{CUSTOMER_KEY, KeyFile, LIMIT, SSE_C, SSE_KMS, SSE_S3, for_read, put_parts, start};
use crate::{
    harness::{Server, dulse, eventually, run},
    s3_client::{PART_BYTES, elements, hex, s3},
    s3_protocol::store::{Pairs, Store, refused},
    test_database::{catalog_url, sql},
};

const SECRET: &str = "a confidential sentence. ";
const MODES: [(&str, Pairs); 3] = [("s3", SSE_S3), ("kms", SSE_KMS), ("customer", SSE_C)];

/// Whether any file in a directory has any of these texts.
pub(super) fn contains(dir: &Path, texts: &[&str]) -> bool {
    let patterns = texts.iter().flat_map(|text| ["-e", text]);
    let found = run(Command::new("grep").env("LC_ALL", "C").arg("-rqaF").args(patterns).arg(dir));
    assert!(found.status.code() < Some(2), "{found:?}");
    found.status.success()
}

fn large() -> String {
    SECRET.repeat(PART_BYTES / SECRET.len() + 1)
}

fn fill(store: &Store) {
    for (name, sse) in MODES {
        store.ok(&format!("PUT /bucket/{name}"), sse, SECRET);
        put_parts(store, &format!("/bucket/{name}-parts"), sse, &[&large(), SECRET]);
    }
}

fn assert_filled(store: &Store) {
    for (name, sse) in MODES {
        let get = |key: &str| store.ok(&format!("GET /bucket/{key}"), for_read(sse), "");
        assert_eq!(get(name).text(), SECRET);
        assert_eq!(get(name).header("etag").unwrap().contains(&md5()), sse != SSE_C);
        assert!(get(&format!("{name}-parts")).text() == large() + SECRET);
    }
}

fn md5() -> String {
    hex(&Md5::digest(SECRET))
}

#[test]
#[ignore = "scenario"]
fn scenario_no_directory_has_plaintext_or_a_key_and_a_backup_is_served_with_the_key_file() {
    let (keys, fingerprints) = KeyFile::with(["default", "payroll", "unused"]);
    let scratch = tempfile::tempdir().unwrap();
    let [data, backup, log] = ["data", "backup", "log"].map(|name| scratch.path().join(name));
    let builder = Server::builder().dir(&data).flag(keys.flag());
    let builder = builder.flag(format!("--s3-access-log={}", log.display()));
    let mut store = start(builder.env("TMPDIR", scratch.path().to_str().unwrap()));
    fill(&store);
    store.ok("PUT /bucket/copy", &[SSE_S3[0], ("x-amz-copy-source", "bucket/kms-parts")], "");
    let rejected = [SSE_S3[0], ("x-amz-checksum-crc32", "AAAAAA==")];
    refused(store.signed("PUT /bucket/rejected", &rejected, SECRET), 400, "BadDigest");
    store.ok("PUT /bucket/plain", &[], "a public sentence");
    let mut command = dulse();
    command.args(["backup", "create", "--master", &store.server.master_address()]).arg(&backup);
    assert!(run(command.env("TMPDIR", scratch.path())).status.success());
    store.server.kill9();
    if let Some(url) = catalog_url(&store.server) {
        let rows = sql(&url, "SELECT encode(value, 'escape') FROM dulse_rows");
        fs::write(data.join("rows of the database"), rows).unwrap();
    }

    let key_file = fs::read_to_string(keys.path()).unwrap();
    let master_key = key_file.lines().find_map(|line| line.strip_prefix("default ")).unwrap();
    for secret in [SECRET, &md5(), CUSTOMER_KEY, SSE_C[1].1, SSE_C[2].1, &master_key[..64]] {
        assert!(!contains(scratch.path(), &[secret]), "{secret} is stored");
        assert!(!store.server.stderr().contains(secret), "{secret} is logged");
    }
    for control in ["a public sentence", &hex(&Md5::digest("a public sentence"))] {
        assert!(contains(&data, &[control]) && contains(&backup, &[control]), "{control}");
    }
    let manifest: Value =
        serde_json::from_slice(&fs::read(backup.join("backup.json")).unwrap()).unwrap();
    let listed = manifest["backup"]["master_keys"].as_array().unwrap().iter();
    let listed: Vec<_> = listed.map(|key| key["fingerprint"].as_str().unwrap()).collect();
    assert_eq!(listed, fingerprints[..2]);

    let mut keyless = start(Server::builder().dir(&backup));
    let message = refused(keyless.signed("GET /bucket/s3", &[], ""), 503, "ServiceUnavailable");
    assert!(message.contains(&fingerprints[0]) && message.contains("--s3-key-file"), "{message}");
    refused(keyless.signed("PUT /bucket/new", SSE_S3, SECRET), 503, "ServiceUnavailable");
    keyless.ok("DELETE /bucket/copy", &[], "");
    for listing in ["/bucket", "/bucket?versions"] {
        assert_eq!(elements(&keyless.text(listing), "Key").len(), 7, "{listing}");
    }
    let (is_sound, report) = s3(&keyless.server, &["check"]);
    assert!(is_sound, "{report}");
    keyless.server.terminate();
    assert_filled(&start(Server::builder().dir(&backup).flag(keys.flag())));
}

#[test]
#[ignore = "scenario"]
fn scenario_encrypted_objects_return_after_the_catalog_is_lost() {
    let (keys, _) = KeyFile::with(["default", "payroll"]);
    let builder = Server::builder().flag(keys.flag()).env("DULSE_RAFT_SNAPSHOT_ENTRIES", "10");
    let mut store = start(builder);
    fill(&store);
    store.server.terminate();
    fs::remove_file(store.server.dir().join("master/catalog.redb")).unwrap();
    store.server.restart();
    let (is_success, report) = s3(&store.server, &["rebuild", &keys.flag()]);
    assert!(is_success && report.contains("6 objects were restored"), "{report}");
    assert_filled(&store);
    eventually("an encrypted upload", LIMIT, || {
        (store.signed("PUT /bucket/new", SSE_S3, SECRET).status == 200).then_some(())
    });
    assert!(!contains(store.server.dir(), &[SECRET, &md5()]));
}
