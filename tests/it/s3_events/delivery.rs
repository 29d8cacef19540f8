//! Delivery distinguishes a bad event from a bad target, and operators' input is read as intended.

use std::{fs, thread, time::Duration};

use serde_json::json;

use super::{await_sink, hook::Hook, subscribe};
use crate::{backup::commands::administer, s3_protocol::store::Store};

#[test]
#[ignore = "scenario"]
fn scenario_events_that_time_out_are_overtaken() {
    let store = Store::start();
    let hook = Hook::start();
    subscribe(&store, &format!("--webhook {}", hook.url));
    // A few at a time, they would take several times the test's limit.
    for number in 0..60 {
        store.ok(&format!("PUT /bucket/silent{number}"), &[], "");
    }
    store.ok("PUT /bucket/ordinary", &[], "");
    hook.await_keys(&["ordinary"]);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_webhook_that_asks_for_a_pause_gets_it() {
    let store = Store::start();
    let hook = Hook::start();
    subscribe(&store, &format!("--webhook {}", hook.url));
    store.ok("PUT /bucket/busy", &[], "");
    await_sink(&store.server, "state", "failing");
    store.ok("PUT /bucket/ordinary", &[], "");
    // Without the pause, the first retry comes after a second.
    thread::sleep(Duration::from_secs(3));
    assert_eq!(hook.attempts(), ["busy"]);
}

#[test]
fn a_token_file_is_read_like_other_text_and_may_name_its_scheme() {
    let store = Store::start();
    let hook = Hook::start();
    let file = tempfile::NamedTempFile::new().unwrap();
    let utf16 = "\u{feff}abc\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
    for (bytes, header) in [
        ("\u{feff}abc\n".into(), "Bearer abc"),
        (utf16, "Bearer abc"),
        ("Bearer abc".into(), "Bearer abc"),
        (Vec::from("Basic YTpi\n"), "Basic YTpi"),
    ] {
        fs::write(&file, bytes).unwrap();
        subscribe(
            &store,
            &format!("--replace --webhook {} --token-file {}", hook.url, file.path().display()),
        );
        administer(&store.server, "s3 target test sink");
        let (head, _) = hook.accepted().pop().unwrap();
        assert!(head.contains(&format!("authorization: {header}\r\n")), "{head}");
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_an_encoded_filter_matches_and_an_import_has_the_identity_of_a_lifecycle_rule() {
    let origin = Store::start();
    let store = Store::start();
    let hook = Hook::start();
    subscribe(&store, &format!("--webhook {}", hook.url));
    let rules = store.text("/bucket?notification").replace(
        "</Event>",
        "</Event><Filter><S3Key><FilterRule><Name>prefix</Name><Value>year%3D2024/</Value></FilterRule>\
         </S3Key></Filter>",
    );
    store.ok("PUT /bucket?notification", &[], &rules);
    origin.ok("PUT /bucket/year%3D2024/a", &[], "");
    let secret = tempfile::NamedTempFile::new().unwrap();
    fs::write(&secret, &origin.caller.secret_key).unwrap();
    let keys = format!(
        "{} --source-secret-key-file {}",
        origin.caller.access_key,
        secret.path().display()
    );
    administer(
        &store.server,
        &format!("s3 import {} --source-access-key {keys}", origin.server.s3_url()),
    );
    hook.await_keys(&["year%3D2024/a"]);
    let record = hook.accepted().remove(0).1["Records"][0].take();
    assert_eq!(record["userIdentity"], json!({"principalId": "s3.amazonaws.com"}));
    assert_eq!(record["requestParameters"], json!({"sourceIPAddress": "s3.amazonaws.com"}));
}
