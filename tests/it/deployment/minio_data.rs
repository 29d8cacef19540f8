//! The import of MinIO's directory, by `dulse s3 import` and by `dulse minio`, on drives that a real MinIO wrote.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    process::Command,
    sync::LazyLock,
};

use md5::{Digest, Md5};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::Method;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{
    LIMIT,
    minio::{self, caller, refusal, text},
};
use crate::{
    harness::{Process, Server, eventually, free_port, run},
    http,
    s3_client::{Caller, elements, s3},
    s3_events::hook::Hook,
};

pub(super) const VARIABLE: &str = "DULSE_IMPORT_MINIO";
pub const ALLOWED: (&str, &str) = (VARIABLE, "true");
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

pub(super) fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/minio-drives").join(name)
}

pub(super) fn unpacked(name: &str) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    assert!(
        run(Command::new("tar").arg("-xzf").arg(fixture(name)).current_dir(&dir)).status.success()
    );
    dir
}

fn drive() -> TempDir {
    unpacked("minio-1.tar.gz")
}

pub(super) fn md5(bytes: &[u8]) -> String {
    crate::s3_client::hex(&Md5::digest(bytes))
}

/// The checksum of each file, except dulse's.
fn files(dir: &Path) -> BTreeMap<PathBuf, String> {
    let mut found = BTreeMap::new();
    for path in fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
        if path.file_name().unwrap().to_string_lossy().contains(".dulse") {
            continue;
        }
        if path.is_file() {
            found.insert(path.clone(), md5(&fs::read(path).unwrap()));
        } else {
            found.extend(files(&path));
        }
    }
    found
}

fn file_of(drive: &TempDir, object: &str, name: &str) -> PathBuf {
    files(&drive.path().join(object)).into_keys().find(|path| path.ends_with(name)).unwrap()
}

fn flip_last_bit(path: &Path) {
    let mut bytes = fs::read(path).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(path, bytes).unwrap();
}

/// Adds the variables of the webhook that the drive's MinIO had.
fn with_webhook<'a>(variables: &[(&'a str, &'a str)]) -> Vec<(&'a str, &'a str)> {
    static HOOK: LazyLock<Hook> = LazyLock::new(Hook::start);
    let webhook = [
        ("MINIO_NOTIFY_WEBHOOK_ENABLE_HOOK", "on"),
        ("MINIO_NOTIFY_WEBHOOK_ENDPOINT_HOOK", &*HOOK.url),
    ];
    [&webhook, variables].concat()
}

fn minio(words: &[&str], variables: &[(&str, &str)]) -> Process {
    minio::minio(words, &with_webhook(variables))
}

pub fn started(words: &[&str], variables: &[(&str, &str)]) -> Process {
    minio::started(words, &with_webhook(variables))
}

pub fn root(server: &Process) -> Caller {
    caller(server, "minioadmin", "minioadmin")
}

/// The log of a start that fails.
pub(super) fn failure(drive: &TempDir, variables: &[(&str, &str)]) -> String {
    let mut server = minio(&["server", text(drive.path())], variables);
    assert_eq!(server.wait_for_exit().code(), Some(1), "{}", server.stderr());
    server.stderr()
}

/// The value that the error in `log` suggests for [`VARIABLE`]. The error need not be the last
/// line: Raft's thread may log "failed to report metrics" as the process ends.
pub(super) fn acceptance(log: &str) -> &str {
    log.rsplit_once(&format!("{VARIABLE}=")).unwrap().1.lines().next().unwrap()
}

pub fn assert_serves_what_minio_did(caller: &Caller) {
    let served: Value =
        serde_json::from_slice(&fs::read(fixture("minio-1.json")).unwrap()).unwrap();
    assert_eq!(json!(elements(&caller.get("/").text(), "Name")), served["buckets"]);
    for version in served["versions"].as_array().unwrap() {
        let [bucket, key] = ["bucket", "key"].map(|name| version[name].as_str().unwrap());
        let key = utf8_percent_encode(key, RESERVED).to_string();
        let listing =
            caller.get(&format!("/{bucket}?encoding-type=url&prefix={key}&versions")).text();
        let id = &elements(&listing, "VersionId")[version["order"].as_u64().unwrap() as usize];
        let path = format!("/{bucket}/{}", key.replace("%2F", "/"));
        let mode = [("x-amz-checksum-mode", "ENABLED")];
        let found = caller.send(Method::GET, &format!("{path}?versionId={id}"), &mode, Vec::new());
        if version["marker"] == true {
            assert_eq!(found.status, 405, "{version}");
            continue;
        }
        assert_eq!(md5(&found.body), version["md5"], "{version}");
        for (name, value) in version["headers"].as_object().unwrap() {
            assert_eq!(found.header(name).as_deref(), value.as_str(), "{name} of {version}");
        }
        let tags = caller.get(&format!("{path}?tagging&versionId={id}")).text();
        let tags = elements(&tags, "Key").into_iter().zip(elements(&tags, "Value"));
        assert_eq!(json!(BTreeMap::from_iter(tags)), version["tags"], "{version}");
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_the_command_imports_a_directory_once() {
    let drive = drive();
    let server = Server::builder().start();
    let admin = Caller::of(&server);
    let (is_success, output) = s3(&server, &["import", text(drive.path())]);
    assert!(is_success, "{output}");
    assert_serves_what_minio_did(&admin);
    assert!(admin.get("/versioned?lifecycle").text().contains("Disabled"));
    let enabled = admin.get("/versioned?lifecycle").text().replace("Disabled", "Enabled");
    admin.put("/versioned?lifecycle", enabled.into());
    assert!(s3(&server, &["usage", "plain", "--json"]).1.contains("1073741824"));

    assert_eq!(admin.send(Method::DELETE, "/public?policy", &[], Vec::new()).status, 204);
    fs::remove_dir_all(drive.path().join("plain/inline")).unwrap();
    let (is_success, output) = s3(&server, &["import", text(drive.path()), "--verify", "--delete"]);
    assert!(
        is_success && output.contains("0 copied, 39 verified, 0 updated, 1 deleted"),
        "{output}"
    );
    assert!(!output.contains("versioned: the lifecycle"), "{output}");
    assert_eq!(admin.get("/public?policy").status, 404);

    // A file that cannot be read is no evidence of a deletion.
    fs::write(drive.path().join("plain/tagged/xl.meta"), "").unwrap();
    assert!(!s3(&server, &["import", text(drive.path()), "--delete"]).0);
    assert_eq!(admin.get("/plain/tagged").status, 200);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_flipped_bit_and_a_missing_part_are_named_and_not_imported() {
    let drive = drive();
    let server = Server::builder().start();
    flip_last_bit(&file_of(&drive, "plain/inline", "xl.meta"));
    flip_last_bit(&file_of(&drive, "plain/large", "part.1"));
    fs::remove_file(file_of(&drive, "plain/multipart", "part.7")).unwrap();
    let admin = Caller::of(&server);
    let (is_success, output) = s3(&server, &["import", text(drive.path())]);
    assert!(!is_success && output.contains("37 copied"), "{output}");
    for (key, cause) in [("inline", "mismatch"), ("large", "mismatch"), ("multipart", "missing")] {
        let start = format!("failed: plain/{key} ");
        assert!(output.lines().any(|it| it.starts_with(&start) && it.contains(cause)), "{output}");
        assert_eq!(admin.get(&format!("/plain/{key}")).status, 404);
    }
}

#[test]
fn what_only_minio_can_read_is_named_before_anything_is_imported() {
    let drive = unpacked("minio-unreadable-1.tar.gz");
    let server = Server::builder().start();
    let admin = Caller::of(&server);
    let (is_success, output) = s3(&server, &["import", text(drive.path())]);
    assert!(!is_success && admin.get("/mixed").status == 404, "{output}");
    for output in
        [output, refusal(&["server", text(drive.path())], &[]), failure(&drive, &[ALLOWED])]
    {
        for expected in
            ["encrypted.bin", "is encrypted", "compressed.txt", "is compressed", "online"]
        {
            assert!(output.contains(expected), "{expected}: {output}");
        }
    }
    for (format, cause, advice) in [
        ("xl", "several drives", "online import"),
        ("fs", "before June 2022", "mc mirror"),
        ("xl-next", "newer", "online import"),
    ] {
        let json = json!({"version": "1", "format": format}).to_string();
        fs::write(drive.path().join(".minio.sys/format.json"), json).unwrap();
        let log = refusal(&["server", text(drive.path())], &[ALLOWED]);
        assert!(log.contains(cause) && log.contains(advice), "{log}");
    }
}

#[test]
fn one_variable_lets_a_server_take_over_minios_data_and_keys() {
    let drive = drive();
    let words = ["server", text(drive.path())];
    let before = files(drive.path());
    let offer = refusal(&words, &[]);
    for expected in ["6 buckets with 40 object versions", "needs about", "DULSE_IMPORT_MINIO=true"]
    {
        assert!(offer.contains(expected), "{expected}: {offer}");
    }
    assert!(!drive.path().join(".dulse").exists());
    assert!(
        failure(&drive, &[ALLOWED, ("DULSE_MIN_FREE_SPACE", "100%")]).contains("there is only")
    );

    let mut server = started(&words, &[ALLOWED]);
    let admin = root(&server);
    assert_serves_what_minio_did(&admin);
    for (key, path, status) in [
        ("alice", "/plain/inline", 200),
        ("alice", "/locked/free", 403),
        ("alice-service", "/plain/folder/child", 200),
        ("alice-service", "/plain/inline", 403),
        ("bob", "/locked/free", 200),
        ("carol", "/locked/free", 403),
        ("root-service", "/locked/free", 200),
    ] {
        let found = caller(&server, key, &format!("{key}-secret")).get(path);
        assert_eq!(found.status, status, "{key} {path}");
    }
    let anonymous = |path| http::get(&format!("http://{}{path}", admin.host)).status;
    assert_eq!(["/public/index.html", "/plain/inline"].map(anonymous), [200, 403]);
    assert!(admin.get("/versioned?lifecycle").text().contains("Enabled"));

    for path in ["/plain/inline", "/empty"] {
        assert_eq!(admin.send(Method::DELETE, path, &[], Vec::new()).status, 204);
    }
    server.kill9();
    server.restart();
    assert_eq!(["/plain/inline", "/empty"].map(|path| admin.get(path).status), [404, 404]);
    assert_eq!(files(drive.path()), before);

    drop(server);
    for name in [".minio.sys", "plain"] {
        fs::remove_dir_all(drive.path().join(name)).unwrap();
    }
    assert!(refusal(&["server", "--dir", text(drive.path())], &[]).contains("data is in"));
    assert_eq!(root(&started(&words, &[])).get("/plain/large").status, 200);
}

#[test]
#[ignore = "scenario"]
fn scenario_an_unfinished_import_serves_nothing_and_resumes() {
    let drive = drive();
    let part = file_of(&drive, "plain/large", "part.1");
    flip_last_bit(&part);
    assert!(failure(&drive, &[ALLOWED]).contains("plain/large"));
    let own_dir = drive.path().join(".dulse");
    assert!(refusal(&["server", "--dir", text(&own_dir)], &[]).contains("unfinished import"));
    flip_last_bit(&part);

    // On a full disk, the import keeps trying for a minute.
    let address = format!("127.0.0.1:{}", free_port());
    let words = ["server", text(drive.path()), "--address", &address];
    let mut stalled = minio(&words, &[ALLOWED, ("DULSE_MIN_FREE_SPACE", "100%")]);
    eventually("progress", LIMIT, || stalled.stderr().contains("at version").then_some(()));
    let status = |path| http::get(&format!("http://{address}{path}")).status;
    let paths = ["/minio/health/live", "/minio/health/ready", "/public/index.html"];
    assert_eq!(paths.map(status), [200, 503, 503]);
    stalled.kill9();
    assert_serves_what_minio_did(&root(&started(&words, &[ALLOWED])));
}

#[test]
#[ignore = "scenario"]
fn scenario_an_operator_accepts_only_the_failures_that_were_named() {
    let drive = drive();
    flip_last_bit(&file_of(&drive, "plain/large", "part.1"));
    let log = failure(&drive, &[ALLOWED]);
    let other = self::drive();
    flip_last_bit(&file_of(&other, "plain/multipart", "part.7"));
    failure(&other, &[(VARIABLE, acceptance(&log))]);
    let server = started(&["server", text(drive.path())], &[(VARIABLE, acceptance(&log))]);
    assert_eq!(
        ["/plain/large", "/plain/a/b"].map(|path| root(&server).get(path).status),
        [404, 200]
    );
}

#[test]
#[ignore = "scenario"]
fn scenario_writes_that_minio_took_after_the_import_are_noticed() {
    let drive = drive();
    let words = ["server", text(drive.path())];
    let run_minio = || {
        let scratch = drive.path().join(".minio.sys/tmp");
        _ = fs::remove_dir_all(&scratch);
        fs::create_dir_all(scratch.join(".trash")).unwrap();
    };
    run_minio();
    root(&started(&words, &[ALLOWED])).put("/plain/new", b"only here".to_vec());
    // The stored format, and the definition of its fingerprint.
    let record = drive.path().join(".dulse/minio-import.json");
    fs::copy(fixture("minio-import-1.json"), &record).unwrap();
    drop(started(&words, &[]));

    run_minio();
    fs::rename(drive.path().join("plain/inline"), drive.path().join("plain/moved")).unwrap();
    let log = failure(&drive, &[ALLOWED]);
    assert!(log.contains("has changed since"), "{log}");
    let accepted = [(VARIABLE, acceptance(&log))];
    assert_eq!(root(&started(&words, &accepted)).get("/plain/new").body, b"only here");

    run_minio();
    fs::remove_dir_all(drive.path().join(".minio.sys/config/iam/users/bob")).unwrap();
    assert!(failure(&drive, &accepted).contains("has changed since"));
    fs::remove_file(record).unwrap();
    assert!(failure(&drive, &[ALLOWED]).contains("no record"));
}

#[test]
fn minios_objects_without_its_system_directory_do_not_become_empty_buckets() {
    let drive = drive();
    fs::remove_dir_all(drive.path().join(".minio.sys")).unwrap();
    assert!(refusal(&["server", text(drive.path())], &[ALLOWED]).contains(".minio.sys is missing"));
}

#[test]
fn an_existing_bucket_does_not_become_public_even_if_it_is_empty() {
    let drive = drive();
    let server = Server::builder().start();
    let admin = Caller::of(&server);
    admin.put("/public", Vec::new());
    let (_, output) = s3(&server, &["import", text(drive.path()), "public"]);
    assert!(output.contains("would become public"), "{output}");
    assert_eq!(admin.get("/public?policy").status, 404);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_bucket_whose_settings_are_damaged_keeps_its_versions_and_locks() {
    let drive = drive();
    flip_last_bit(&file_of(&drive, ".minio.sys/buckets/locked/.metadata.bin", "xl.meta"));
    fs::remove_dir_all(drive.path().join(".minio.sys/buckets/versioned")).unwrap();
    let log = failure(&drive, &[ALLOWED, ("MINIO_NOTIFY_WEBHOOK_ENABLE_HOOK", "off")]);
    for expected in [
        "warning: public: s3:ObjectCreated:* of the notification rule",
        "warning: versioned: versioning is enabled",
        "failed: locked: none of its settings",
    ] {
        assert!(log.contains(expected), "{expected}: {log}");
    }
    let hook = Hook::start();
    let file = drive.path().join("s3.toml");
    fs::write(&file, format!("[[targets]]\nname = 'HOOK'\nwebhook = '{}'", hook.url)).unwrap();
    let variables = [(VARIABLE, acceptance(&log)), ("DULSE_S3_APPLY", text(&file))];
    let server = minio::started(&["server", text(drive.path())], &variables);
    assert!(root(&server).get("/plain?usage=").text().contains("1073741824"));
    assert_serves_what_minio_did(&root(&server));
    assert!(root(&server).get("/public?notification").text().contains("HOOK"));
    root(&server).put("/public/new.jpg", Vec::new());
    hook.await_keys(&["new.jpg"]);
}

#[test]
#[ignore = "scenario"]
fn scenario_no_other_store_is_served_in_place_of_the_imported_one() {
    let drive = drive();
    let words = ["server", text(drive.path())];
    drop(started(&words, &[ALLOWED]));
    let [own, aside] = [".dulse", ".aside"].map(|name| drive.path().join(name));
    fs::rename(&own, &aside).unwrap();
    fs::create_dir(&own).unwrap();
    assert!(refusal(&words, &[ALLOWED]).contains("mount its volume"));

    fs::remove_dir(&own).unwrap();
    fs::remove_dir_all(drive.path().join(".minio.sys")).unwrap();
    assert!(refusal(&words, &[]).contains("mount its volume"));

    fs::create_dir(drive.path().join(".minio.sys")).unwrap();
    fs::write(drive.path().join("raft.redb"), "").unwrap();
    assert!(refusal(&words, &[ALLOWED]).contains("cannot import at its start"));
    fs::rename(aside, own).unwrap();
    assert!(refusal(&words, &[]).contains("each have a server's data"));
}

#[test]
#[ignore = "scenario"]
fn scenario_a_system_directory_without_objects_does_not_stop_the_server() {
    let drive = drive();
    let words = ["server", text(drive.path())];
    let buckets = elements(&root(&started(&words, &[ALLOWED])).get("/").text(), "Name");
    for name in buckets.iter().map(String::as_str).chain([".minio.sys/tmp"]) {
        fs::remove_dir_all(drive.path().join(name)).unwrap();
    }
    assert_serves_what_minio_did(&root(&started(&words, &[])));

    // As if MinIO had deleted them, with their policies and a user.
    for name in [".minio.sys/buckets", ".minio.sys/config/iam/users/bob"] {
        fs::remove_dir_all(drive.path().join(name)).unwrap();
    }
    assert!(failure(&drive, &[]).contains("has changed since"));
}

#[test]
#[ignore = "scenario"]
fn scenario_a_first_attempt_beneath_a_missing_volume_is_not_served() {
    let drive = drive();
    let words = ["server", text(drive.path())];
    let [own, beneath, volume] = [".dulse", ".beneath", ".volume"].map(|it| drive.path().join(it));
    failure(&drive, &[ALLOWED, ("DULSE_MIN_FREE_SPACE", "100%")]);
    fs::rename(&own, &beneath).unwrap();
    drop(started(&words, &[ALLOWED]));
    fs::rename(&own, &volume).unwrap();
    fs::rename(&beneath, &own).unwrap();
    assert!(refusal(&words, &[ALLOWED]).contains("mount its volume"));

    // An operator begins a new import, and gives it up for the earlier store.
    let begin_anew = || {
        fs::remove_dir_all(&own).unwrap();
        failure(&drive, &[ALLOWED, ("DULSE_MIN_FREE_SPACE", "100%")]);
    };
    begin_anew();
    fs::remove_dir_all(&own).unwrap();
    fs::rename(&volume, &own).unwrap();
    drop(started(&words, &[ALLOWED]));
    assert!(drive.path().join(".dulse-imported").exists());

    begin_anew();
    assert_serves_what_minio_did(&root(&started(&words, &[ALLOWED])));
}
