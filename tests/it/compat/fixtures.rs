//! Data directories written by earlier builds open without loss, accept writes and survive a
//! restart.
//!
//! `tests/fixtures/write.py` packs each directory with the responses of the build that wrote it.

use std::{collections::BTreeMap, fs, path::Path, process::Command, thread, time::Duration};

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::Method;
use ring::digest::{SHA256, digest};
use serde::Deserialize;
use serde_json::Value;

use crate::{
    harness::{Server, dulse, eventually, run},
    http::{get, get_by_way_of},
    masters::submit,
    s3_client::{Caller, element, elements, hex, s3, xml_content},
};

const LIMIT: Duration = Duration::from_secs(60);
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'-');
/// The fixtures written by builds without erasure coding.
const BEFORE_CODING: [&str; 3] = ["9d282af.tar.gz", "dfcfa25.tar.gz", "level-2.tar.gz"];

#[derive(Deserialize)]
struct Expected {
    /// The content of each fid, or none if it was deleted.
    files: BTreeMap<String, Option<String>>,
    s3: Option<ExpectedS3>,
}

#[derive(Deserialize)]
struct ExpectedS3 {
    key: Value,
    read_only_key: Value,
    responses: Vec<Response>,
    uploads: Vec<Upload>,
    locked: Vec<String>,
    garbage_bytes: f64,
    garbage_due_secs: i64,
}

#[derive(Deserialize)]
struct Response {
    target: String,
    status: u16,
    /// Empty unless the body is an object.
    headers: BTreeMap<String, String>,
    /// The SHA-256 of an object, or XML.
    body: String,
}

#[derive(Deserialize)]
struct Upload {
    target: String,
    completion: String,
    sha256: String,
}

#[test]
fn every_stored_data_directory_opens_whole_and_takes_writes() {
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures");
    let paths = fs::read_dir(fixtures).unwrap().map(|entry| entry.unwrap().path());
    let archives: Vec<_> =
        paths.filter(|path| path.to_string_lossy().ends_with(".tar.gz")).collect();
    assert!(archives.len() >= 2, "fixtures are missing: {archives:?}");
    // Each mostly waits for garbage collection. A panic names its thread.
    thread::scope(|scope| {
        for archive in &archives {
            let name = archive.file_name().unwrap().to_string_lossy().into_owned();
            thread::Builder::new().name(name).spawn_scoped(scope, || open(archive)).unwrap();
        }
    });
}

/// Buckets that predate usage counters are counted in the background.
fn assert_usage_is_counted(caller: &Caller) {
    for bucket in elements(&caller.get("/").text(), "Name") {
        let usage = eventually("the bucket is counted", LIMIT, || {
            Some(caller.get(&format!("/{bucket}?usage")).text()).filter(|it| it.contains("<Bytes>"))
        });
        let sizes = elements(&caller.get(&format!("/{bucket}?versions")).text(), "Size");
        let bytes: usize = sizes.iter().map(|size| size.parse::<usize>().unwrap()).sum();
        let counted = ["Versions", "Bytes"].map(|name| element(&usage, name));
        assert_eq!(counted, [sizes.len(), bytes].map(|it| it.to_string()), "{bucket}");
    }
}

fn open(archive: &Path) {
    let scratch = tempfile::tempdir().unwrap();
    let unpacked = run(Command::new("tar").arg("-xzf").arg(archive).current_dir(&scratch));
    assert!(unpacked.status.success(), "{unpacked:?}");
    let expected = fs::read(scratch.path().join("expected.json")).unwrap();
    let mut expected: Expected = serde_json::from_slice(&expected).unwrap();
    let mut server = Server::builder()
        .dir(scratch.path().join("data"))
        .flag("--max-volumes=100")
        .flag("--garbage-threshold=1")
        .flag("--s3-gc-grace=2s")
        .start();
    expected.verify(&server);
    let coding = get(&format!("{}/cluster/erasure-coding", server.master_url())).json();
    let policy =
        if BEFORE_CODING.iter().any(|name| archive.ends_with(name)) { "off" } else { "auto" };
    assert_eq!(coding["policy"], policy, "an upgrade turns erasure coding neither on nor off");

    let fid = submit(&server.master_url(), "new file");
    assert_eq!(expected.files.insert(fid, Some("new file".to_owned())), None, "a fid is reused");
    let caller = match &expected.s3 {
        Some(stored) => Caller::new(&server, &stored.key),
        None => Caller::of(&server),
    };
    caller.put("/new-bucket", Vec::new());
    caller.put("/new-bucket/object", b"new object".to_vec());
    if let Some(stored) = &expected.s3 {
        stored.await_collection(&server);
    }

    server.kill9();
    server.restart();
    expected.verify(&server);
    if let Some(stored) = &expected.s3 {
        stored.change(&caller);
        assert!(server.terminate().success());
        server.restart();
        stored.verify_changes(&caller);
    }
    assert_eq!(caller.get("/new-bucket/object").text(), "new object");
    assert_usage_is_counted(&caller);
    let (is_clean, report) = s3(&server, &["check"]);
    assert!(is_clean, "{report}");
}

impl Expected {
    fn verify(&self, server: &Server) {
        let waited = run(dulse().args(["cluster", "wait", "--master", &server.master_address()]));
        assert!(waited.status.success(), "{waited:?}");
        for (fid, content) in &self.files {
            let answer = get_by_way_of(&server.master_url(), fid);
            let found = (answer.status != 404).then(|| answer.text());
            assert_eq!(&found, content, "{fid}");
        }
        if let Some(stored) = &self.s3 {
            let caller = Caller::new(server, &stored.key);
            stored.responses.iter().for_each(|response| response.verify(&caller));
            stored.verify_permissions(server, &caller);
        }
    }
}

impl ExpectedS3 {
    fn verify_permissions(&self, server: &Server, caller: &Caller) {
        for version in &self.locked {
            let answer = caller.send(Method::DELETE, &encode(version), &[], Vec::new());
            assert_eq!(answer.status, 403, "{version}: {}", answer.text());
        }
        let reader = Caller::new(server, &self.read_only_key);
        assert_eq!(reader.get("/plain/snapshot/described").status, 200);
        assert_eq!(reader.get("/versioned/snapshot/history").status, 403);
        assert_eq!(reader.send(Method::PUT, "/plain/denied", &[], Vec::new()).status, 403);
        let anonymous = |path: &str| get(&format!("{}/{path}", server.s3_url())).status;
        assert_eq!(["public", "plain/snapshot/public"].map(anonymous), [200; 2]);
        assert_eq!(["plain", "plain/snapshot/made-private"].map(anonymous), [403; 2]);
    }

    /// Waits until the pending garbage is deleted, unless the fixture is so new that none is due.
    fn await_collection(&self, server: &Server) {
        if time::OffsetDateTime::now_utc().unix_timestamp() < self.garbage_due_secs {
            return;
        }
        // A fixture ages beyond the downtime that the trusted clock accepts by itself.
        let (is_confirmed, output) = s3(server, &["confirm-clock", "--yes"]);
        assert!(is_confirmed, "{output}");
        eventually("the pending garbage is collected", LIMIT, || {
            thread::sleep(Duration::from_millis(50));
            let metrics = get(&format!("{}/metrics", server.volume_url())).text();
            let bytes = metrics.lines().find_map(|line| line.strip_prefix("dulse_garbage_bytes "));
            (bytes?.parse::<f64>().unwrap() >= self.garbage_bytes).then_some(())
        });
    }

    /// Completes the open uploads and rewrites rows of the stored format.
    fn change(&self, caller: &Caller) {
        for Upload { target, completion, .. } in &self.uploads {
            let answer = caller.send(Method::POST, &encode(target), &[], completion.clone().into());
            assert_eq!(answer.status, 200, "{target}: {}", answer.text());
        }
        caller.put("/plain/snapshot/completed", b"replaced".to_vec());
        caller.put("/versioned/snapshot/history", b"latest".to_vec());
        for target in ["/plain/snapshot/copy", "/plain/snapshot/described?tagging"] {
            assert_eq!(caller.send(Method::DELETE, target, &[], Vec::new()).status, 204);
        }
    }

    fn verify_changes(&self, caller: &Caller) {
        for upload in &self.uploads {
            let (path, _) = upload.target.split_once('?').unwrap();
            assert_eq!(sha256(&caller.get(&encode(path)).body), upload.sha256, "{path}");
        }
        assert_eq!(caller.get("/plain/snapshot/completed").text(), "replaced");
        assert_eq!(caller.get("/versioned/snapshot/history").text(), "latest");
        assert_eq!(caller.get("/plain/snapshot/copy").status, 404);
        let untagged = caller.get("/plain/snapshot/described");
        assert_eq!((&*untagged.text(), untagged.header("x-amz-tagging-count")), ("a,b", None));
        let versions = self.responses.iter().filter(|found| found.target.contains("?versionId="));
        versions.for_each(|response| response.verify(caller));
    }
}

impl Response {
    fn verify(&self, caller: &Caller) {
        let target = encode(&self.target);
        let checksums = [("x-amz-checksum-mode", "ENABLED")];
        let answer = caller.send(Method::GET, &target, &checksums, Vec::new());
        assert_eq!(answer.status, self.status, "{target}: {:.300}", answer.text());
        for (name, value) in &self.headers {
            assert_eq!(answer.header(name).as_ref(), Some(value), "{name} of {target}");
        }
        if self.status < 300 {
            let body = if self.headers.is_empty() { answer.text() } else { sha256(&answer.body) };
            assert_eq!(xml_content(&body), xml_content(&self.body), "{target}");
        }
    }
}

fn encode(target: &str) -> String {
    let (path, query) = target.split_at(target.find('?').unwrap_or(target.len()));
    format!("/{}{query}", utf8_percent_encode(path, ESCAPED))
}

fn sha256(bytes: &[u8]) -> String {
    hex(digest(&SHA256, bytes).as_ref())
}
