//! Masters whose catalog file is corrupt: repair from another master, and salvage without one.

use std::{fs, os::unix::fs::FileExt, path::Path};

use dulse_catalog::{Commit, CommitOutcome, Item};
use dulse_shared::wire::{Code, OUTDATED_KEY};

use crate::{
    harness::eventually,
    masters::{
        quorum::{LIMIT, Quorum, SHORT_LOG, put},
        submit,
    },
};

const NO_SCRUB: &str = "--catalog-scrub-interval=0";

/// Changes every page that contains `text`, in place.
fn damage(path: &Path, text: &str, change: impl Fn(&mut [u8], usize)) {
    let file = fs::File::options().write(true).open(path).unwrap();
    let mut pages = 0;
    for (page, number) in fs::read(path).unwrap().chunks_mut(4096).zip(0..) {
        if let Some(at) = page.windows(text.len()).position(|bytes| bytes == text.as_bytes()) {
            change(page, at);
            file.write_all_at(page, number * 4096).unwrap();
            pages += 1;
        }
    }
    assert!(pages > 0, "{text} is not in the file");
}

fn flip(path: &Path, text: &str) {
    damage(path, text, |page, at| page[at] ^= 1);
}

fn without(mut rows: Vec<Item>, lost: &str) -> Vec<Item> {
    rows.retain(|item| !matches!(item, Item::Row(key, _) if &**key == lost));
    rows
}

/// The rows after a salvage: those that were kept, and the marker.
fn salvaged(quorum: &Quorum, kept: &[Item]) -> Vec<Item> {
    let rows = quorum.rows();
    assert!(rows.len() == kept.len() + 1 && without(rows.clone(), OUTDATED_KEY) == kept);
    rows
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_master_repairs_a_flipped_zeroed_missing_or_outdated_catalog_file() {
    let mut quorum = Quorum::start(3, &[SHORT_LOG]);
    quorum.fill(10);
    let path = quorum.file(2);
    let outdated = fs::read(&path).unwrap();
    quorum.fill(500);
    let faults: [&dyn Fn(); 6] = [
        &|| flip(&path, "value-007"),
        &|| flip(&path, "key-007"),
        &|| damage(&path, "value-007", |page, _| page.fill(0)),
        &|| fs::write(&path, "not a database").unwrap(),
        &|| fs::write(&path, &outdated).unwrap(),
        &|| fs::remove_file(&path).unwrap(),
    ];
    for (n, fault) in faults.iter().enumerate() {
        quorum.masters[2].terminate();
        fault();
        quorum.store("meanwhile", &n.to_string());
        let rows = quorum.rows();
        quorum.masters[2].restart();
        quorum.await_metric(2, "catalog_repairs_total", 1);
        quorum.assert_serves(2, &rows);
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_a_leader_whose_scrub_finds_damage_steps_down_and_repairs_itself() {
    let quorum = Quorum::start(3, &[SHORT_LOG, "--catalog-scrub-interval=1s"]);
    quorum.elect(0);
    quorum.fill(500);
    quorum.links.iter().for_each(|link| link.lock().lose_request = Some("GET /raft/catalog?"));
    flip(&quorum.file(0), "value-017");
    quorum.await_finding(0, "CATALOG_DAMAGED", true);
    // Across several snapshots of the others.
    (0..25).for_each(|n| quorum.store("meanwhile", &n.to_string()));
    let rows = quorum.rows();
    quorum.links.iter().for_each(|link| link.lock().lose_request = None);
    quorum.await_metric(0, "catalog_repairs_total", 1);
    quorum.assert_serves(0, &rows);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_lone_damaged_master_serves_fids_and_refuses_the_catalog_until_it_is_salvaged() {
    let mut quorum = Quorum::start(1, &[SHORT_LOG, NO_SCRUB, "--default-replication=000"]);
    quorum.fill(500);
    assert_eq!(quorum.runtime.block_on(quorum.catalog.salvage()).unwrap(), None);
    let rejected = Commit { expect: vec![("key-017".into(), 0)], ..put("garbage", "live needles") };
    assert_eq!(quorum.commit(&rejected), Ok(CommitOutcome::Conflict));
    quorum.store("only in the log", "value");
    let rows = without(quorum.rows(), "key-017");
    quorum.masters[0].terminate();
    flip(&quorum.file(0), "value-017");
    quorum.masters[0].restart();

    let refusal = quorum.try_rows().unwrap_err();
    assert!(refusal.message.contains("dulse s3 rebuild"), "{refusal}");
    assert_eq!(quorum.commit(&put("refused", "")).unwrap_err().code, Code::Corrupt);
    let _volume = quorum.masters[0].volume_server().start();
    submit(&quorum.masters[0].master_url(), "a file");

    let summary = quorum.runtime.block_on(quorum.catalog.salvage()).unwrap().unwrap();
    assert_eq!(summary.rows_lost, Some(1));
    assert!(Path::new(&summary.damaged_file.unwrap()).exists());
    let rows = salvaged(&quorum, &rows);
    quorum.masters[0].kill9();
    quorum.masters[0].restart();
    assert!(quorum.rows() == rows);
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_salvage_waits_for_every_master_and_all_continue_from_its_result() {
    let mut quorum = Quorum::start(3, &[SHORT_LOG, NO_SCRUB]);
    quorum.fill(500);
    let rows = without(quorum.rows(), "key-017");
    quorum.masters.iter_mut().for_each(|master| master.kill9());
    (0..3).for_each(|n| flip(&quorum.file(n), "value-017"));
    quorum.masters[..2].iter_mut().for_each(|master| master.spawn());
    quorum.masters[..2].iter_mut().for_each(|master| master.await_ready());
    eventually("a refusal", LIMIT, || {
        let refusal = quorum.runtime.block_on(quorum.catalog.salvage()).unwrap_err();
        refusal.to_string().contains("may have a healthy catalog").then_some(())
    });
    quorum.masters[2].restart();
    eventually("a salvage", LIMIT, || quorum.runtime.block_on(quorum.catalog.salvage()).ok());
    (0..3).for_each(|n| quorum.await_finding(n, "CATALOG_", false));
    let rows = salvaged(&quorum, &rows);
    (0..3).for_each(|n| quorum.assert_serves(n, &rows));
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_catalog_file_that_is_ahead_of_the_log_is_replaced() {
    let mut quorum = Quorum::start(3, &[SHORT_LOG]);
    quorum.store("before", "value");
    let rows = quorum.rows();
    let mut other = Quorum::start(1, &[SHORT_LOG]);
    other.fill(10);
    other.masters[0].terminate();
    quorum.masters[2].terminate();
    fs::copy(other.file(0), quorum.file(2)).unwrap();
    quorum.masters[2].restart();
    quorum.await_finding(2, "CATALOG_", false);
    quorum.assert_serves(2, &rows);
}
