//! The destination reads as the source does, whatever has happened to either, or the check says that it does not.

use serde_json::{Value, json};

use super::{
    LOCK, RULES, TAGS, add_target, add_target_at, administer, await_copies, command, replicate,
    secret_file, target, versioned,
};
use crate::{
    backup::commands::call_master, rewriting_proxy, s3_client::elements, s3_protocol::store::Store,
};

const HOLD: &str = "<LegalHold><Status>ON</Status></LegalHold>";

fn locked() -> Store {
    let store = versioned();
    store.ok("PUT /bucket?object-lock", &[], LOCK);
    store
}

fn count_versions(store: &Store) -> usize {
    elements(&store.text("/bucket?versions"), "VersionId").len()
}

#[test]
#[ignore = "scenario"]
fn scenario_a_purged_key_stays_deleted_and_a_hold_at_the_destination_stays() {
    let source = locked();
    let destination = locked();
    replicate(&source, &destination);
    let ids = [("PUT", "1"), ("PUT", "2"), ("DELETE", "")].map(|(method, body)| {
        source
            .ok(&format!("{method} /bucket/purged"), &[], body)
            .header("x-amz-version-id")
            .unwrap()
    });
    source.ok("PUT /bucket/held", &[], "text");
    for id in ids.iter().rev() {
        await_copies(&source.server);
        source.ok(&format!("DELETE /bucket/purged?versionId={id}"), &[], "");
    }
    destination.ok("PUT /bucket/held?legal-hold", &[], HOLD);
    source.ok("PUT /bucket/held?tagging", &[], TAGS);
    await_copies(&source.server);
    assert_eq!(destination.caller.get("/bucket/purged").status, 404);
    assert!(destination.text("/bucket/held?tagging").contains("a b+c"));
    assert!(destination.text("/bucket/held?legal-hold").contains("ON"));
    assert!(administer(&source.server, "s3 replication check bucket").contains("1 keys equal"));
    assert!(administer(&source.server, "s3 target list").contains("0 min ago"));
}

#[test]
#[ignore = "scenario"]
fn scenario_after_a_failback_nothing_is_sent_twice_and_the_check_counts_every_key() {
    let source = locked();
    let destination = locked();
    for request in ["PUT held", "PUT held", "PUT removed", "PUT gone", "DELETE gone"] {
        destination.ok(&request.replace(' ', " /bucket/"), &[], "");
    }
    let secret = secret_file(&destination);
    let url = destination.server.s3_url();
    let keys = format!(
        "{} --source-secret-key-file {}",
        destination.caller.access_key,
        secret.path().display()
    );
    administer(&source.server, &format!("s3 import {url} --source-access-key {keys}"));
    assert!(add_target(&source, &destination, "--bucket bucket").0);
    let only_new =
        "<ExistingObjectReplication><Status>Disabled</Status></ExistingObjectReplication></Rule>";
    source.ok("PUT /bucket?replication", &[], &RULES.replace("</Rule>", only_new));
    assert!(administer(&source.server, "s3 replication check bucket").contains("3 not replicated"));

    source.ok("PUT /bucket?replication", &[], RULES);
    await_copies(&source.server);
    assert_eq!(count_versions(&destination), 5);
    source.ok("PUT /bucket/held?legal-hold", &[], HOLD);
    destination.ok("DELETE /bucket/removed", &[], "");
    destination.ok("PUT /bucket/foreign", &[], "");
    await_copies(&source.server);
    assert!(destination.text("/bucket/held?legal-hold").contains("ON"));
    let (succeeds, text) = command(&source.server, "replication check bucket");
    assert!(
        !succeeds && text.contains("removed: missing") && text.contains("1 only at the"),
        "{text}"
    );
}

#[test]
#[ignore = "scenario"]
fn scenario_versions_that_a_rebuild_restores_are_sent() {
    let source = versioned();
    let destination = versioned();
    source.ok("PUT /bucket/key", &[], "restored");
    let scan = json!({"from": "o", "to": "p", "limit": 9});
    let rows = call_master(&source.server, "/leader/catalog/scan", &scan).to_string();
    assert!(rows.contains("obucket\\u0000key"), "{rows}");
    let lost = json!({"expect": [], "rows": [["obucket\0key", Value::Null]]});
    call_master(&source.server, "/leader/catalog/commit", &lost);
    replicate(&source, &destination);
    await_copies(&source.server);
    assert_eq!(count_versions(&destination), 0);
    administer(&source.server, "s3 rebuild");
    await_copies(&source.server);
    assert_eq!(destination.text("/bucket/key"), "restored");
}

#[test]
#[ignore = "scenario"]
fn scenario_replicating_back_is_refused_and_so_is_a_declaration_that_suspends_versioning() {
    let source = versioned();
    let destination = versioned();
    replicate(&source, &destination);
    assert!(add_target(&destination, &source, "--bucket bucket").0);
    let refusal = destination.signed("PUT /bucket?replication", &[], RULES);
    assert_eq!(refusal.status, 409, "{}", refusal.text());

    let file = tempfile::Builder::new().suffix(".toml").tempfile().unwrap();
    std::fs::write(&file, "[[buckets]]\nname = 'bucket'\nversioning = false").unwrap();
    let (succeeds, text) = command(&source.server, &format!("apply {}", file.path().display()));
    assert!(!succeeds && text.contains("replication"), "{text}");
    source.ok("PUT /bucket/key", &[], "goes on");
    await_copies(&source.server);
    assert_eq!(destination.text("/bucket/key"), "goes on");
}

#[test]
#[ignore = "scenario"]
fn scenario_the_bytes_arrive_without_metadata_that_is_refused_and_a_key_that_is_not_listed_is_named()
 {
    let source = versioned();
    let destination = versioned();
    let refuses = |head: &str| {
        let refusal = "<Error><Code>MetadataTooLarge</Code></Error>";
        let head_of = |bytes| {
            format!("HTTP/1.1 400 Bad Request\r\nconnection: close\r\ncontent-length: {bytes}")
        };
        head.contains("x-amz-meta-large")
            .then(|| format!("{}\r\n\r\n{refusal}", head_of(refusal.len())))
    };
    let hides = |request: &str, response: String| {
        if request.contains("list-type") {
            response.replace("<Contents><Key>logs/1<", "<Contents><Key>logs  <")
        } else {
            response
        }
    };
    let url = rewriting_proxy::start_refusing(&destination.caller.host, refuses, hides);
    assert!(add_target_at(&url, &source, &destination, "--bucket bucket").0);
    source.ok("PUT /bucket?replication", &[], RULES);
    let attributes = [("x-amz-meta-large", "text"), ("x-amz-tagging", "k=kept")];
    for key in ["first", "last"] {
        source.ok(&format!("PUT /bucket/{key}"), &attributes, "");
    }
    for key in ["first", "logs/1"] {
        source.ok(&format!("PUT /bucket/{key}"), &[], "");
    }
    await_copies(&source.server);
    assert_eq!((count_versions(&destination), &target(&source.server)["dropped"]), (4, &json!(2)));
    assert!(destination.text("/bucket/last?tagging").contains("kept"));
    assert_eq!(
        source.caller.get("/bucket/last").header("x-amz-replication-status").unwrap(),
        "FAILED"
    );
    let (_, text) = command(&source.server, "replication check bucket");
    assert!(text.contains("last: differs in metadata"), "{text}");
    assert!(text.contains("logs/1: the destination serves it but does not list it"), "{text}");
}
