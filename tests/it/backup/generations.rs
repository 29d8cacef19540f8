//! A directory keeps earlier generations, so that a mistake can be undone after the next run has copied it.

use std::{fs, path::Path};

use reqwest::Method;
use serde_json::{Value, json};

use crate::{
    backup::{
        commands::{
            administer, assert_failure, assert_intact, at, back_up_without_generations, command,
            copy_of, fails, give_up_history, run_by, store_cat, succeeds, volume_with,
        },
        volume_of,
    },
    capacity::mount_point,
    harness::{Server, dulse, run},
    http::send,
    needles::{Needles, body, try_assign},
    process::program,
    s3_client::elements,
    scrubs::damage,
};

/// The rule deletes nothing within the test, which only looks at its status.
const RULE: &str = "<LifecycleConfiguration><Rule><ID>all \"of\" it</ID><Filter></Filter>\
    <Status>Enabled</Status><Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>";

pub(super) fn listing(dir: &Path) -> Value {
    let listed = run(dulse().args(["backup", "generations", "--json"]).arg(dir));
    assert!(listed.status.success(), "{listed:?}");
    serde_json::from_slice(&listed.stdout).unwrap()
}

/// The number and state of each generation, as in `1 complete, 2 damaged`.
pub(super) fn states(dir: &Path) -> String {
    let describe = |it: &Value| format!("{} {}", it["number"], it["state"].as_str().unwrap());
    let listing = listing(dir);
    listing["generations"].as_array().unwrap().iter().map(describe).collect::<Vec<_>>().join(", ")
}

fn has_history(dir: &Path) -> bool {
    let manifest: Value =
        serde_json::from_slice(&fs::read(dir.join("backup.json")).unwrap()).unwrap();
    manifest["backup"].get("history").is_some()
}

#[test]
fn the_state_before_a_mistake_is_restored_after_the_next_run_with_its_lifecycle_rules_disabled() {
    let server = Server::builder().start();
    let root = store_cat(&server, b"meow");
    root.put("/photos/dog", "woof".into());
    root.put("/photos?lifecycle", RULE.into());
    let dir = tempfile::tempdir().unwrap();
    let first = succeeds(&server, "backup create --name=nightly", dir.path());
    assert!(first.contains("(--keep-last 3 --keep-daily 7)"), "{first}");
    assert_eq!(root.send(Method::DELETE, "/photos/cat", &[], Vec::new()).status, 204);
    root.put("/photos/dog", "overwritten".into());
    succeeds(&server, "backup create --name=nightly", dir.path());
    drop(server);
    assert_eq!(states(dir.path()), "1 complete, 2 complete");

    let yesterday = Server::builder().start();
    fails(&yesterday, "backup restore-cluster --at=3", dir.path(), "has no generation 3");
    fails(
        &yesterday,
        "backup restore-cluster --at=2020-01-01",
        dir.path(),
        "no generation that old",
    );
    let printed = succeeds(&yesterday, "backup restore-cluster --at=1", dir.path());
    let rules = r#"the lifecycle rules of bucket photos ("all \"of\" it")"#;
    assert!(printed.contains(&format!("{rules} were disabled")), "{printed}");
    let restored = at(&yesterday, &root);
    assert_eq!(
        ["/photos/cat", "/photos/dog"].map(|key| restored.get(key).text()),
        ["meow", "woof"]
    );
    assert_eq!(elements(&restored.get("/photos?lifecycle").text(), "Status"), ["Disabled"]);

    let uploaded = Server::builder().start();
    let printed = succeeds(&uploaded, "backup restore-cluster", dir.path());
    assert!(printed.contains(&format!("{rules} will be enabled again")), "{printed}");
    let refused = Server::builder().dir(dir.path()).run_to_exit();
    assert_failure(refused, "would make its 1 older generation unreadable");
    assert_intact(dir.path());
    give_up_history(dir.path());
    let promoted = Server::builder().dir(dir.path()).start();
    let log = promoted.stderr();
    assert!(log.contains("lifecycle rules of bucket photos"), "{log}");
    for latest in [at(&uploaded, &root), at(&promoted, &root)] {
        assert_eq!(latest.get("/photos/cat").status, 404);
        assert_eq!(elements(&latest.get("/photos?lifecycle").text(), "Status"), ["Enabled"]);
    }
}

#[test]
fn an_older_directory_keeps_one_generation_until_it_is_given_flags_and_then_remembers_them() {
    let server = Server::builder().start();
    let root = store_cat(&server, b"meow");
    let dir = back_up_without_generations(&server);
    assert!(succeeds(&server, "backup create", dir.path()).contains("--keep-"));
    assert_eq!(listing(dir.path())["retention"], Value::Null);
    assert!(!has_history(dir.path()));

    for flags in ["--keep-last=0", "--keep-daily=1001", "--keep-monthly=-1"] {
        let refused = run(command(&server, &format!("backup create {flags}")).arg(dir.path()));
        assert_eq!(refused.status.code(), Some(2), "{refused:?}");
    }
    succeeds(&server, "backup create --keep-last=2", dir.path());
    assert!(has_history(dir.path()));
    assert_eq!(states(dir.path()), "1 complete, 2 complete");
    root.put("/photos/cat", "purr".into());
    assert!(succeeds(&server, "backup create --name=nightly", dir.path()).contains("expired: 1"));
    succeeds(&server, "backup mirror --once --keep-last=3", dir.path());
    let retention = json!({"keep_last": 3, "keep_daily": 0, "keep_monthly": 0});
    assert_eq!(listing(dir.path())["retention"], retention);

    fails(&server, "backup generations --forget=2,4", dir.path(), "4 is the latest");
    fails(&server, "backup generations --forget=2,9", dir.path(), "has no generation 9");
    assert_eq!(states(dir.path()), "2 complete, 3 complete, 4 complete");
    succeeds(&server, "backup generations --forget=3", dir.path());
    assert_eq!(states(dir.path()), "2 complete, 4 complete");
    assert_intact(dir.path());
}

#[test]
#[ignore = "scenario"]
fn scenario_an_incomplete_run_expires_nothing_and_is_no_finding_once_it_is_older() {
    let server = Server::builder().start();
    let mut files = Needles::default();
    files.put(&server, b"first");
    let dir = tempfile::tempdir().unwrap();
    succeeds(&server, "backup create --keep-last=2", dir.path());
    succeeds(&server, "backup create", dir.path());
    let corrupt = files.put(&server, b"corrupt on its only replica");
    damage(&server, b"corrupt on its only replica");
    fails(&server, "backup create", dir.path(), &corrupt.fid);
    assert_eq!(states(dir.path()), "1 complete, 2 complete, 3 incomplete");

    assert_eq!(send(Method::PUT, &corrupt.url, &[], "intact".into()).status, 201);
    succeeds(&server, "backup create", dir.path());
    assert_eq!(states(dir.path()), "2 complete, 3 incomplete, 4 complete");
    let report = succeeds(&server, "backup verify --json", dir.path());
    let report: Value = serde_json::from_str(&report).unwrap();
    assert_eq!(report["findings"], json!([]));
    assert_eq!(report["incomplete_generations"], json!([3]));
}

#[test]
#[ignore = "scenario"]
fn scenario_a_pruned_volume_stays_for_older_generations_and_is_restored_from_them() {
    let server = Server::builder().start();
    let mut files = Needles::default();
    let file = try_assign(&server, "collection=old").ok().unwrap();
    assert_eq!(send(Method::PUT, &file.url, &[], body(7, 5_000)).status, 201);
    files.note(&file.fid, &body(7, 5_000));
    let dir = tempfile::tempdir().unwrap();
    succeeds(&server, "backup create --keep-last=2", dir.path());
    let volume = volume_with(dir.path(), &body(7, 5_000));
    administer(&server, &format!("volume delete {volume} --yes"));
    succeeds(&server, "backup create --prune", dir.path());
    let exclusive = listing(dir.path())["generations"][0]["exclusive_bytes"].as_u64().unwrap();
    assert!(exclusive > 5_000, "{exclusive}");

    let restore = format!("volume restore {volume}");
    fails(&server, &format!("{restore} --from"), dir.path(), &format!("no volume {volume}"));
    let copy = copy_of(dir.path());
    succeeds(&server, "backup create", dir.path());
    assert!(!dir.path().join("backup.generations/1-1").exists());
    succeeds(&server, &format!("{restore} --at=1 --from"), copy.path());
    files.assert_kept(&server);
}

#[test]
#[ignore = "scenario"]
fn scenario_pruning_frees_a_full_disk_once_the_older_generations_are_forgotten() {
    let Some(disk) = mount_point() else { return };
    let server = Server::builder().start();
    let root = store_cat(&server, b"meow");
    let file = try_assign(&server, "collection=old").ok().unwrap();
    assert_eq!(send(Method::PUT, &file.url, &[], body(7, 3 << 20)).status, 201);
    let dir = tempfile::tempdir().unwrap();
    for _ in 0..2 {
        succeeds(&server, "backup create --keep-last=3", dir.path());
    }
    administer(&server, &format!("volume delete {} --yes", volume_of(&file.fid)));
    root.put("/photos/dog", body(8, 2 << 20));
    let script = r#"set -e
        mount -t tmpfs -o size=4m dulse-test "$2" && cp -r "$1"/. "$2"
        if "$0" backup create --prune --may-lose "$2"; then exit 1; fi
        "$0" backup generations --forget=1 "$2"
        if "$0" backup create --prune "$2"; then exit 1; fi
        "$0" backup create --prune --may-lose "$2"
        "$0" backup verify "$2""#;
    let mut shell = run_by(&server, "unshare");
    shell.args(["--mount", "sh", "-c", script]).arg(program());
    let done = crate::process::run(shell.args([dir.path(), disk.path()]));
    assert!(done.status.success(), "{done:?}");
}
