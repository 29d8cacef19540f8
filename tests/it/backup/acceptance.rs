//! Every refusal of a round has a remedy, and one acceptance is enough.

use std::fs;

use dulse_shared::wire::OUTDATED_KEY;
use serde_json::json;

use crate::{
    backup::{
        commands::{
            ROUND, administer, assert_intact, back_up, back_up_without_generations, call_master,
            fails, find, run_by, store_cat, succeeds, volume_with,
        },
        promotion::submit_to,
    },
    harness::Server,
    needles::body,
    process::{program, run},
    s3_client::Caller,
};

#[test]
#[ignore = "scenario"]
fn scenario_a_mirror_goes_on_after_a_rebuild_of_a_catalog_that_lost_nothing() {
    let server = Server::builder().start();
    store_cat(&server, b"meow");
    let dir = back_up(&server);
    // As when a volume server has started on a snapshot.
    call_master(
        &server,
        "/leader/catalog/commit",
        &json!({"expect": [], "rows": [[OUTDATED_KEY, "{}"]]}),
    );
    fails(&server, ROUND, dir.path(), "run `dulse s3 rebuild");
    administer(&server, "s3 rebuild --replace");
    succeeds(&server, ROUND, dir.path());
}

#[test]
#[ignore = "scenario"]
fn scenario_missing_needles_are_accepted_once_and_a_later_loss_is_refused_again() {
    let mut server = Server::builder().start();
    let root = Caller::of(&server);
    root.put("/photos", Vec::new());
    let dir = back_up(&server);
    for (key, message) in [("cat", "1 of 1 needles"), ("dog", "1 of 2 needles")] {
        root.put(&format!("/photos/{key}"), "never mirrored".into());
        let volume = volume_with(server.dir(), b"never mirrored");
        let (dat, _) = find(server.dir(), b"never mirrored");
        server.kill9();
        for suffix in ["dat", "idx", "vif", "dulse"] {
            fs::remove_file(dat.with_extension(suffix)).unwrap();
        }
        server.restart();
        administer(&server, &format!("volume delete {volume} --yes"));
        fails(&server, ROUND, dir.path(), message);
        let before = fs::read(dir.path().join("backup.json")).unwrap();
        fails(&server, &format!("{ROUND} --may-lose"), dir.path(), message);
        assert_ne!(fs::read(dir.path().join("backup.json")).unwrap(), before);
        succeeds(&server, ROUND, dir.path());
        succeeds(&server, "backup create", dir.path());
        assert_intact(dir.path());
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_pruning_frees_the_space_that_the_round_needs() {
    let Some(disk) = crate::capacity::mount_point() else { return };
    let server = Server::builder().start();
    let root = store_cat(&server, b"meow");
    (0..4).for_each(|_| drop(submit_to(&server, "large")));
    let dir = back_up_without_generations(&server);
    root.put("/photos/dog", body(7, 2 << 20));
    administer(&server, "collection delete large --yes");
    let script = r#"set -e
        mount -t tmpfs -o size=6m dulse-test "$2" && cp -r "$1"/. "$2"
        if "$0" backup mirror --once "$2"; then exit 1; fi
        "$0" backup mirror --once --prune "$2"
        "$0" backup verify "$2""#;
    let mut shell = run_by(&server, "unshare");
    shell.args(["--mount", "sh", "-c", script]).arg(program());
    let done = run(shell.args([dir.path(), disk.path()]));
    assert!(done.status.success(), "{done:?}");
}
