//! A server keeps its `--master-dir` and its catalog's page checksums, and its backup keeps a deferral.
//!
//! `tests/fixtures/write_layouts.py` packs the three directories with the responses of the release.

use std::{fs, path::Path};

use dulse_shared::clock::Clock;
use serde::Deserialize;
use serde_json::{Value, json, value::RawValue};

use super::{Expected, LIMIT, Unpacked, assert_same_rows, crash};
use crate::{
    harness::{Server, eventually},
    masters::try_submit,
    s3_postgres::{NO_URL, URL},
};

/// The log message of a master that does not start from its stored page checksums.
const VERIFYING: &str = "its stored page checksums are unusable";
/// The magic number and the name of a commit precede the count of a base's checksums.
const CHECKSUM_COUNT_OFFSET: usize = 8 + 12 + 128;
const DAY_MS: u64 = 86_400_000;

#[derive(Deserialize)]
struct Backup {
    /// The responses at each generation, oldest first.
    generations: Vec<Expected>,
    /// The output of `dulse backup generations --json`.
    listing: Value,
}

#[derive(Deserialize)]
struct Manifest {
    format: u32,
    backup: Box<RawValue>,
}

/// An upgrade leaves the `--master-dir` where it was, so the record must name its present path.
fn unpack(release: &str) -> (Unpacked, Expected) {
    let unpacked = Unpacked::new(release, "master-dir");
    let path = unpacked.path().join("data/master");
    let text = fs::read_to_string(&path).unwrap();
    let record: Value = serde_json::from_str(&text).unwrap();
    let stored = record["masters"][0]["dir"].as_str().unwrap();
    let present = unpacked.path().canonicalize().unwrap().join("ssd");
    fs::write(path, text.replace(stored, present.to_str().unwrap())).unwrap();
    let expected = unpacked.expected();
    (unpacked, expected)
}

pub fn verify_upgrade(release: &str) {
    let (unpacked, mut expected) = unpack(release);
    let mut without_flag = expected.commands[0].clone();
    without_flag.retain(|word| !word.starts_with("--master-dir"));
    let refusal = unpacked.builder(&without_flag).env(URL, NO_URL).run_to_exit();
    let message = String::from_utf8(refusal.stderr).unwrap();
    assert!(message.contains("belongs to a server with --master-dir"), "{message}");

    let servers = unpacked.start(&expected.commands);
    expected.verify(&servers[0]);
    unpacked.finalize(&servers[0]);
    let upload = || try_submit(&servers[0].master_url(), "upgraded").ok();
    let fid = eventually("an upload", LIMIT, upload);
    assert_eq!(expected.files.insert(fid, Some("upgraded".to_owned())), None, "a fid is reused");

    let servers = crash(servers);
    expected.verify(&servers[0]);
    assert!(unpacked.path().join("data/master").is_file());
}

pub fn verify_page_checksums(release: &str) {
    let (unpacked, expected) = unpack(release);
    let path = unpacked.path().join("ssd/catalog.checksums");
    let stored = fs::read(&path).unwrap();
    assert!(stored.starts_with(b"DULSECK1"));
    let count = u64::from_le_bytes(*stored[CHECKSUM_COUNT_OFFSET..].first_chunk().unwrap());
    let base_bytes = CHECKSUM_COUNT_OFFSET + 8 + 4 * count as usize + 4;
    assert!(stored.len() > base_bytes, "the fixture has no record after its base");

    let mut server = unpacked.start(&expected.commands).remove(0);
    expected.verify_data(&server);
    assert!(!server.stderr().contains(VERIFYING), "{}", server.stderr());

    // The message's absence above means something only if a master still logs it.
    server.kill9();
    fs::remove_file(path).unwrap();
    server.restart();
    expected.verify_data(&server);
    assert!(server.stderr().contains(VERIFYING), "{}", server.stderr());
}

pub fn verify_deferral(release: &str) {
    let (unpacked, expected) = unpack(release);
    let backup: Backup = unpacked.expected();
    let generations = || {
        let words = ["backup", "generations", "backup", "--json"];
        unpacked.json_lines("", &words)[0]["generations"].as_array().unwrap().clone()
    };
    assert_same_rows(&generations(), backup.listing["generations"].as_array().unwrap());
    assert!(generations().iter().all(|it| it["ended_ms"].is_u64()));
    assert_eq!(backup.listing["retention"]["keep_last"], 1);

    let server = unpacked.start(&expected.commands).remove(0);
    let master = server.master_address();
    expected.verify(&server);
    let numbers_after_run = |until_ms: u64| {
        move_end_of_deferral(&unpacked.path().join("backup"), until_ms);
        unpacked.succeed(&master, &["backup", "create", "backup"]);
        unpacked.succeed(&master, &["backup", "verify", "backup"]);
        Value::from_iter(generations().iter().map(|it| it["number"].clone()))
    };
    let now_ms = Clock::System.wall_secs() * 1000;
    assert_eq!(numbers_after_run(now_ms + DAY_MS), json!([1, 2, 3, 4]));
    assert_eq!(backup.generations.len(), 3);
    for (number, generation) in (1..).zip(&backup.generations) {
        generation.verify_data(&restore(&unpacked, number));
    }
    assert_eq!(numbers_after_run(now_ms - DAY_MS), json!([5]));
}

fn restore(unpacked: &Unpacked, number: u64) -> Server {
    let secret = format!("--cluster-secret-file={}/cluster.secret", unpacked.path().display());
    let server = Server::builder().env(URL, NO_URL).flag(secret).start();
    let words = ["backup", "restore-cluster", "backup", "--at", &number.to_string()];
    unpacked.succeed(&server.master_address(), &words);
    server
}

/// Changes only `until_ms` and the checksum, so that the fixture's age has no effect.
fn move_end_of_deferral(backup: &Path, until_ms: u64) {
    let text = fs::read_to_string(backup.join("backup.json")).unwrap();
    let Manifest { format, backup: stored } = serde_json::from_str(&text).unwrap();
    let fields: Value = serde_json::from_str(stored.get()).unwrap();
    let deferral = &fields["history"]["deferral"];
    assert_eq!(deferral["retention"]["keep_last"], 5, "{fields}");
    let moved = stored.get().replace(&deferral["until_ms"].to_string(), &until_ms.to_string());
    let checksum = crc32c::crc32c(moved.as_bytes());
    let manifest = format!(r#"{{"format":{format},"crc32c":{checksum},"backup":{moved}}}"#);
    for name in ["backup.json", "backup.copy.json"] {
        fs::write(backup.join(name), &manifest).unwrap();
    }
}
