//! A bucket is replicated to another cluster, and operators see and repair what differs.

mod reconciliation;

use std::{collections::BTreeSet, io::Write, time::Duration};

use serde_json::{Value, json};
use tempfile::NamedTempFile;

use crate::{
    backup::commands::{administer, at, back_up, call_master},
    harness::{Server, eventually},
    http::get,
    rewriting_proxy,
    s3_client::{PART_BYTES, elements, s3},
    s3_locality::standalone_gateway,
    s3_protocol::store::Store,
};

const LIMIT: Duration = Duration::from_secs(120);
const RULES: &str = "<ReplicationConfiguration><Role>arn:aws:iam::000000000000:role/offsite</Role>\
    <Rule><Status>Enabled</Status><Prefix/><Destination><Bucket>arn:aws:s3:::bucket</Bucket>\
    </Destination></Rule></ReplicationConfiguration>";
const LOCK: &str = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>\
    </ObjectLockConfiguration>";
const TAGS: &str =
    "<Tagging><TagSet><Tag><Key>k</Key><Value>a b+c</Value></Tag></TagSet></Tagging>";

fn versioned() -> Store {
    // A short grace period makes the published status follow quickly.
    let store = Store::with(Server::builder().flag("--s3-gc-grace=2s"));
    store.enable_versioning();
    store
}

fn command(server: &Server, words: &str) -> (bool, String) {
    s3(server, &words.split_whitespace().collect::<Vec<_>>())
}

fn secret_file(store: &Store) -> NamedTempFile {
    let mut file = NamedTempFile::new().unwrap();
    writeln!(file, "{}", store.caller.secret_key).unwrap();
    file
}

fn add_target(source: &Store, destination: &Store, options: &str) -> (bool, String) {
    add_target_at(&destination.server.s3_url(), source, destination, options)
}

fn add_target_at(url: &str, source: &Store, destination: &Store, options: &str) -> (bool, String) {
    let secret = secret_file(destination);
    let key = &destination.caller.access_key;
    let keys = format!("--access-key {key} --secret-key-file {}", secret.path().display());
    command(&source.server, &format!("target add offsite --s3 {url} {keys} {options}"))
}

fn replicate(source: &Store, destination: &Store) {
    let (succeeds, text) = add_target(source, destination, "--bucket bucket --rate 100MiB");
    assert!(succeeds, "{text}");
    source.ok("PUT /bucket?replication", &[], RULES);
}

fn target(server: &Server) -> Value {
    let listed = administer(server, "s3 target list --json");
    serde_json::from_str(listed.lines().next().unwrap()).unwrap()
}

fn await_copies(server: &Server) {
    eventually("an empty queue", LIMIT, || {
        Some(target(server)).filter(|it| it["state"] == "active" && it["backlog"] == 0)
    });
}

#[track_caller]
fn assert_refused((succeeds, text): (bool, String), message: &str) {
    assert!(!succeeds && text.contains(message), "{text}");
}

#[test]
fn existing_and_new_versions_arrive_with_their_parts_tags_and_locks() {
    const ODD: &str = "/bucket/a%20b%2B%25%C3%A9";
    let source = versioned();
    let destination = versioned();
    source.ok("PUT /bucket?object-lock", &[], LOCK);
    let headers = [
        ("content-type", "text/plain"),
        ("x-amz-meta-note", "two words"),
        ("x-amz-object-lock-mode", "GOVERNANCE"),
        ("x-amz-object-lock-retain-until-date", "2099-01-01T00:00:00Z"),
    ];
    source.ok(&format!("PUT {ODD}"), &[], "first");
    source.ok(&format!("PUT {ODD}"), &headers, "second");
    replicate(&source, &destination);
    assert_refused(command(&source.server, "target test offsite"), "needs object lock");
    destination.ok("PUT /bucket?object-lock", &[], LOCK);
    source.caller.put_parts("/bucket/parts", &[vec![1; PART_BYTES + 1], vec![2; 7]]);
    source.ok("PUT /bucket/gone", &[], "");
    source.ok("DELETE /bucket/gone", &[], "");
    await_copies(&source.server);

    let retention = "<Retention><Mode>COMPLIANCE</Mode>\
        <RetainUntilDate>2100-01-01T00:00:00Z</RetainUntilDate></Retention>";
    let bypass = [("x-amz-bypass-governance-retention", "true")];
    source.ok(&format!("PUT {ODD}?retention"), &bypass, retention);
    source.ok(&format!("PUT {ODD}?legal-hold"), &[], "<LegalHold><Status>ON</Status></LegalHold>");
    source.ok(&format!("PUT {ODD}?tagging"), &[], TAGS);
    await_copies(&source.server);
    for query in ["", "?retention", "?legal-hold", "?tagging"] {
        let target = [ODD, query].concat();
        assert_eq!(destination.text(&target), source.text(&target));
    }
    let [ours, theirs] = [&source, &destination].map(|store| {
        let mut etags = elements(&store.text("/bucket?versions"), "ETag");
        // A request that timed out is repeated.
        etags.dedup();
        etags
    });
    assert_eq!((ours.len(), &ours), (4, &theirs));
    assert_eq!(destination.caller.get(ODD).header("x-amz-meta-note").unwrap(), "two words");
    assert_eq!(destination.caller.get("/bucket/gone").status, 404);
    assert_eq!(source.caller.get(ODD).header("x-amz-replication-status").unwrap(), "COMPLETED");
    assert!(administer(&source.server, "s3 replication check bucket").contains("3 keys equal"));
}

#[test]
#[ignore = "scenario"]
fn scenario_an_undeleted_object_returns_at_the_destination_and_a_target_without_rules_says_so() {
    let source = versioned();
    let destination = versioned();
    replicate(&source, &destination);
    source.ok("PUT /bucket/key", &[], "wanted");
    let marker = source.ok("DELETE /bucket/key", &[], "").header("x-amz-version-id").unwrap();
    await_copies(&source.server);
    source.ok(&format!("DELETE /bucket/key?versionId={marker}"), &[], "");
    await_copies(&source.server);
    assert_eq!(destination.text("/bucket/key"), "wanted");

    source.ok("PUT /bucket?replication", &[], &RULES.replace("Enabled", "Disabled"));
    assert_eq!(target(&source.server)["state"], "unused");
}

#[test]
#[ignore = "scenario"]
fn scenario_a_version_that_is_current_again_is_resent_though_the_last_deleted_one_had_no_copy() {
    let source = versioned();
    let destination = versioned();
    let id_of = |request, body| source.ok(request, &[], body).header("x-amz-version-id").unwrap();
    replicate(&source, &destination);
    let [_, bad] = ["good", "bad"].map(|body| id_of("PUT /bucket/key", body));
    await_copies(&source.server);
    source.ok("DELETE /bucket?replication", &[], "");
    for id in [bad, id_of("DELETE /bucket/key", "")] {
        source.ok(&format!("DELETE /bucket/key?versionId={id}"), &[], "");
    }
    source.ok("PUT /bucket?replication", &[], RULES);
    await_copies(&source.server);
    assert_eq!(destination.text("/bucket/key"), "good");
}

#[test]
#[ignore = "scenario"]
fn scenario_an_edit_that_would_weaken_a_lock_is_reported_and_blocks_no_later_version() {
    let source = versioned();
    let destination = versioned();
    for store in [&source, &destination] {
        store.ok("PUT /bucket?object-lock", &[], LOCK);
    }
    replicate(&source, &destination);
    source.ok("PUT /bucket/key", &[], "first");
    await_copies(&source.server);
    for (store, mode, year) in [(&destination, "COMPLIANCE", 2099), (&source, "GOVERNANCE", 2100)] {
        let retention = format!(
            "<Retention><Mode>{mode}</Mode>\
             <RetainUntilDate>{year}-01-01T00:00:00Z</RetainUntilDate></Retention>"
        );
        store.ok("PUT /bucket/key?retention", &[], &retention);
    }
    source.ok("PUT /bucket/key", &[], "second");
    await_copies(&source.server);
    assert_eq!(destination.text("/bucket/key"), "second");
    assert_eq!(target(&source.server)["dropped"], 1);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_key_with_a_leading_slash_is_sent_only_to_a_store_that_keeps_it() {
    let source = versioned();
    let destination = versioned();
    let like_minio = |_: &str, response: String| response.replace("<Key>/", " <Key>");
    let url = rewriting_proxy::start(&destination.caller.host, like_minio);
    assert!(add_target_at(&url, &source, &destination, "--bucket bucket").0);
    source.ok("PUT /bucket?replication", &[], RULES);
    source.ok("PUT /bucket//key", &[], "");
    eventually("the refusal", LIMIT, || {
        assert!(!destination.text("/bucket?versions").contains("<Version>"));
        target(&source.server)["last_error"].as_str()?.contains("a slash").then_some(())
    });
    assert!(add_target(&source, &destination, "--bucket bucket --replace").0);
    await_copies(&source.server);
    assert_eq!(elements(&destination.text("/bucket"), "Key"), ["/key"]);
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_key_that_fails_does_not_move_the_target_to_another_gateway() {
    let source = versioned();
    let destination = versioned();
    let _second = standalone_gateway(&source.server);
    let refuse = |head: &str| {
        head.contains("/bucket/failing").then(|| rewriting_proxy::bare("500 Internal Server Error"))
    };
    let url = rewriting_proxy::start_refusing(&destination.caller.host, refuse, |_, text| text);
    assert!(add_target_at(&url, &source, &destination, "--bucket bucket").0);
    source.ok("PUT /bucket?replication", &[], RULES);
    for number in 0..6 {
        source.ok(&format!("PUT /bucket/failing{number}"), &[], "");
    }
    eventually("the failure", LIMIT, || target(&source.server)["last_error"].as_str().map(drop));
    let mut leases = BTreeSet::new();
    eventually("three renewals of the lease", LIMIT, || {
        let rows =
            call_master(&source.server, "/leader/catalog/rows", &json!(["dtarget\0offsite"]));
        let lease = rows[0].to_string();
        assert!(lease.contains(r#"is_offered\":false"#), "{lease}");
        leases.insert(lease);
        (leases.len() > 3).then_some(())
    });
}

#[test]
#[ignore = "scenario"]
fn scenario_the_check_finds_and_repairs_what_was_changed_at_the_destination() {
    let source = versioned();
    let destination = versioned();
    replicate(&source, &destination);
    for key in ["equal", "missing", "overwritten", "revived", "tagged"] {
        source.ok(&format!("PUT /bucket/{key}"), &[], "right");
    }
    source.ok("DELETE /bucket/revived", &[], "");
    await_copies(&source.server);
    destination.ok("DELETE /bucket/missing", &[], "");
    destination.ok("PUT /bucket/overwritten", &[], "wrong");
    destination.ok("PUT /bucket/revived", &[], "wrong");
    destination.ok("PUT /bucket/tagged?tagging", &[], TAGS);
    let expected = "missing: missing at the destination\noverwritten: differs in ETag\n\
        tagged: differs in tags\nrevived: not deleted at the destination\n\
        1 keys equal, 0 pending, 4 different";
    assert_refused(command(&source.server, "replication check bucket"), expected);

    administer(&source.server, "s3 replication check bucket --repair");
    await_copies(&source.server);
    assert!(administer(&source.server, "s3 replication check bucket").contains("5 keys equal"));
    assert_eq!(destination.text("/bucket/overwritten"), "right");
}

#[test]
#[ignore = "scenario"]
fn scenario_an_unversioned_destination_loses_nothing_and_a_restored_source_is_paused() {
    let mut source = versioned();
    let destination = Store::start();
    destination.ok("PUT /bucket/theirs", &[], "only copy");
    source.ok("DELETE /bucket/theirs", &[], "");
    replicate(&source, &destination);
    let error = eventually("an error", LIMIT, || {
        let error = target(&source.server)["last_error"].to_string();
        error.contains("needs versioning").then_some(error)
    });
    assert!(error.contains("bucket/theirs"), "{error}");
    let page = |path: &str| get(&format!("{}/{path}", source.server.master_url())).text();
    eventually("the metric", LIMIT, || {
        page("metrics").contains("s3_replication_backlog{target=\"offsite\"} 1").then_some(())
    });
    let status = eventually("the status", LIMIT, || {
        Some(administer(&source.server, "status")).filter(|it| it.contains("REPLICATION TARGET"))
    });
    assert!(!status.contains("S3_EVENTS") && page("ui").contains(">replication<"), "{status}");

    let backup = back_up(&source.server);
    source.server.kill9();
    destination.enable_versioning();
    let restored = Server::builder().dir(backup.path()).flag("--s3-gc-grace=2s").start();
    at(&restored, &source.caller).put("/bucket/later", "text".into());
    eventually("the notice", LIMIT, || {
        let health = get(&format!("{}/cluster/health", restored.master_url())).text();
        health.contains("S3_REPLICATION_PAUSED").then_some(())
    });
    assert_eq!(target(&restored)["paused_by"], "restore");
    assert_eq!(destination.text("/bucket/theirs"), "only copy");
    administer(&restored, "s3 target resume offsite");
    await_copies(&restored);
    assert_eq!(destination.text("/bucket/later"), "text");
    assert_eq!(destination.caller.get("/bucket/theirs").status, 404);
}

#[test]
#[ignore = "scenario"]
fn scenario_imported_versions_and_markers_are_replicated() {
    let origin = versioned();
    let source = versioned();
    let destination = versioned();
    for (request, body) in [("PUT", "1"), ("DELETE", ""), ("PUT", "22")] {
        origin.ok(&format!("{request} /bucket/key"), &[], body);
    }
    replicate(&source, &destination);
    await_copies(&source.server);
    let secret = secret_file(&origin);
    let url = origin.server.s3_url();
    let key = &origin.caller.access_key;
    let path = secret.path().display();
    let keys = format!("--source-access-key {key} --source-secret-key-file {path}");
    administer(&source.server, &format!("s3 import {url} {keys}"));
    await_copies(&source.server);
    let listing = destination.text("/bucket?versions");
    assert!(listing.contains("<Size>1<") && listing.contains("<DeleteMarker>"), "{listing}");
    assert_eq!(destination.text("/bucket/key"), "22");
}

#[test]
fn an_invalid_target_and_a_loop_get_clear_errors() {
    let store = versioned();
    assert_refused(command(&store.server, "replication check bucket"), "no replication");
    for (options, message) in [
        ("", "--bucket"),
        ("--bucket absent", "does not exist"),
        ("--bucket bucket --destination-bucket a/b", "a bucket's name"),
        ("--bucket bucket --rate 1KiB", "at least 64KiB"),
        ("--bucket bucket --max-backlog 5", "cannot be used with"),
    ] {
        assert_refused(add_target(&store, &store, options), message);
    }
    replicate(&store, &store);
    let other = "--replace --bucket bucket --destination-bucket other";
    assert_refused(add_target(&store, &store, other), "cannot change");
    for (words, message) in [
        ("add offsite --replace --webhook http://hook.invalid/", "cannot change"),
        ("add hook --webhook http://hook.invalid/ --rate 1MiB", "cannot be used with"),
        ("test offsite", "cannot be the destination"),
        ("remove offsite", "replicates bucket bucket"),
    ] {
        assert_refused(command(&store.server, &format!("target {words}")), message);
    }
}
