//! Imports from a source that is damaged, unreliable or odd, and imports that are killed.

use std::{
    process::Stdio,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use super::{CUT_OVER, LOCK, RETAINED, Stores, put_parts};
use crate::{
    backup::commands::{back_up, find, succeeds, volume_with},
    harness::eventually,
    rewriting_proxy::bare,
    s3_client::{PART_BYTES, element, elements},
    test_database::catalog_variable,
};

#[test]
#[ignore = "scenario"]
fn scenario_damaged_bytes_are_not_stored_and_a_later_run_fills_the_gap() {
    let mut stores = Stores::start();
    stores.source.enable_versioning();
    for body in ["first", "precious", "last"] {
        stores.put("key", body);
    }
    stores.source.caller.put_parts("/bucket/parts", &[b"precious".to_vec()]);
    let damage = |_: &str, response: String| response.replace("precious", "previous");
    stores.rewrite(damage);
    stores.expect(&[], 1, &["Content-MD5 mismatch", "ETag mismatch", "2 copied", "2 failures"]);
    assert_eq!(stores.local_keys(), ["key", "key"]);
    assert!(!stores.local.text("/bucket?uploads").contains("<Upload>"));

    stores.stop_rewriting();
    assert_eq!(stores.import(&[])["copied"], 2);
    stores.assert_equal();

    stores.rewrite(damage);
    stores.expect(CUT_OVER, 1, &["its bytes differ", "2 failures"]);
    stores.assert_equal();
    stores.put("forced", "precious");
    stores.import(&["--ignore-checksums"]);
    assert_eq!(stores.local.text("/bucket/forced"), "previous");
}

#[test]
#[ignore = "scenario"]
fn scenario_a_verification_copies_again_what_a_restored_volume_has_lost() {
    let mut stores = Stores::start();
    stores.put("older", "in the backup");
    stores.import(&[]);
    let backup = back_up(&stores.local.server);
    stores.put("newer", "after the backup");
    stores.import(&[]);
    let server = &mut stores.local.server;
    let (dat, _) = find(server.dir(), b"after the backup");
    let volume = volume_with(server.dir(), b"after the backup");
    server.terminate();
    for suffix in ["dat", "idx", "vif", "dulse"] {
        std::fs::remove_file(dat.with_extension(suffix)).unwrap();
    }
    server.restart();
    succeeds(server, &format!("volume restore {volume} --from"), backup.path());
    assert_eq!(stores.import(&["--verify", "--retries=3"])["copied"], 1);
    stores.assert_equal();
}

#[test]
#[ignore = "scenario"]
fn scenario_a_broken_download_is_retried_and_one_unreadable_object_stops_no_other() {
    let mut stores = Stores::start();
    for key in ["broken", "cut", "vanished"] {
        stores.put(key, &"x".repeat(200_000));
    }
    let was_cut = AtomicBool::new(false);
    stores.rewrite(move |request, response| match request.split_once("?versionId") {
        Some(("GET /bucket/broken", _)) => bare("500 Internal Server Error"),
        Some(("GET /bucket/vanished", _)) => bare("404 Not Found"),
        Some(_) if !was_cut.swap(true, Ordering::Relaxed) => response[..100_000].to_owned(),
        _ => response,
    });
    let phrases =
        ["failed: bucket/broken (version null): the source: 500", "warning: bucket/vanished"];
    stores.expect(&["--retries=2"], 1, &phrases);
    assert_eq!(stores.local_keys(), ["cut"]);

    stores.rewrite(
        |request, response| {
            if request.contains("tagging=&") { bare("403 Forbidden") } else { response }
        },
    );
    stores.expect(&[], 1, &["may not read the tagging of objects", " 0 copied"]);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_version_that_only_the_listing_lacks_is_not_deleted() {
    let mut stores = Stores::start();
    stores.put("key", "text");
    stores.import(&[]);
    let hide = |response: String| {
        response.replace("Version>", "Ignored>").replace("Contents>", "Excluded>")
    };
    stores.rewrite(move |_, response| hide(response));
    stores.expect(
        &["--delete", "--max-delete=9"],
        0,
        &["0 versions listed", "does not list it", "0 deleted"],
    );
    stores.rewrite(
        move |request, response| {
            if request.contains("/key") { bare("404 Not Found") } else { hide(response) }
        },
    );
    stores.expect(&["--delete", "--max-delete=9"], 1, &["0 deleted"]);
    stores.assert_equal();
}

#[test]
#[ignore = "scenario"]
fn scenario_the_served_etag_counts_where_the_listed_one_differs() {
    let mut stores = Stores::start();
    stores.put("key", "123");
    let listed = "202cb962ac59075b964b07152d234b70";
    stores.rewrite(move |request, response| {
        if request.contains("versions=") {
            response.replace(listed, &listed.replace("b70", "b-2"))
        } else {
            response
        }
    });
    assert_eq!(stores.import(&[])["copied"], 1);
    stores.assert_equal();
    assert_eq!(stores.import(CUT_OVER)["copied"], 0);
}

#[test]
#[ignore = "scenario"]
fn scenario_retention_that_has_ended_is_kept_and_protects_nothing() {
    let mut stores = Stores::start();
    stores.source.enable_versioning();
    stores.source.ok("PUT /bucket?object-lock", &[], LOCK);
    stores.source.ok("PUT /bucket/key", &RETAINED, "text");
    stores.rewrite(|_, response| response.replace("2100-01-01", "2001-01-01"));
    stores.import(CUT_OVER);
    assert!(stores.local.text("/bucket/key?retention").contains("2001-01-01"));
    let id = element(&stores.local.text("/bucket?versions"), "VersionId");
    stores.local.ok(&format!("DELETE /bucket/key?versionId={id}"), &[], "");
}

#[test]
#[ignore = "scenario"]
fn scenario_a_killed_import_is_resumed_and_leaves_no_upload() {
    let mut stores = Stores::start();
    stores.put("first", "text");
    put_parts(&stores.source, "large", &[], [(1, PART_BYTES), (2, 1)]);
    stores.rewrite(|request, response| {
        if request.starts_with("GET /bucket/large") {
            bare("503 Service Unavailable")
        } else {
            response
        }
    });
    let mut command = stores.command(&["--concurrency=1"]);
    let catalog = catalog_variable(&command);
    let mut import = command.envs(catalog).stderr(Stdio::null()).spawn().unwrap();
    let uploads =
        |stores: &Stores| elements(&stores.local.caller.get("/bucket?uploads").text(), "Key");
    eventually("the upload", Duration::from_secs(60), || uploads(&stores).pop());
    import.kill().unwrap();
    import.wait().unwrap();

    stores.local.begin_upload("/bucket/of-a-client", &[]);
    stores.stop_rewriting();
    assert_eq!(stores.import(&[])["copied"], 1);
    stores.assert_equal();
    assert_eq!(uploads(&stores), ["of-a-client"]);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_history_that_spans_two_pages_keeps_its_order() {
    let stores = Stores::start();
    stores.source.enable_versioning();
    let keys: String =
        (0..998).map(|number| format!("<Object><Key>{number}</Key></Object>")).collect();
    stores.source.ok("POST /bucket?delete", &[], &format!("<Delete>{keys}</Delete>"));
    for size in 1..=4 {
        stores.put("a%20b", &"x".repeat(size));
    }
    assert_eq!(stores.import(&[])["copied"], 1_002);
    assert_eq!(
        elements(&stores.local.text("/bucket?versions&prefix=a"), "Size"),
        ["4", "3", "2", "1"]
    );
    stores.expect(CUT_OVER, 0, &[" 0 copied, 1002 verified, 0 updated, 0 deleted"]);
}
