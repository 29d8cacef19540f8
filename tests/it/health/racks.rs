//! Racks and disk types that do not suit the replication are named, and add no space.

use serde_json::Value;

use super::{LIMIT, await_healthy, health, page};
use crate::{
    backup::commands::administer,
    copies::wait_until_whole,
    harness::{Role, Server, ServerBuilder, eventually},
    masters::try_submit,
};

fn master(replication: &str) -> Server {
    let builder = Server::builder().role(Role::Master).flag("--volume-size-limit=1MB");
    builder.flag(format!("--default-replication={replication}")).start()
}

/// The servers share a disk, so only their slots give each a capacity of its own.
fn in_rack(master: &Server, rack: &str) -> ServerBuilder {
    master.volume_server().flag(format!("--rack={rack}")).flag("--max-volumes=10")
}

fn await_code(master: &Server, list: &str, code: &str) -> Value {
    eventually(code, LIMIT, || {
        health(master)[list].as_array()?.iter().find(|it| it["code"] == code).cloned()
    })
}

#[track_caller]
fn assert_space_left(master: &Server, size: &str) {
    let page = page(master);
    let status = administer(master, "status");
    assert!(page.contains(&format!("<b>{size}</b> left")), "{page}");
    assert!(status.contains(&format!("Left for new data: {size}.")), "{status}");
}

#[test]
#[ignore = "scenario"]
fn scenario_a_server_that_the_replication_cannot_use_is_named_and_adds_no_space() {
    let master = master("001");
    let _three = [(); 3].map(|()| in_rack(&master, "a").start());
    let alone = in_rack(&master, "b").start();
    assert_space_left(&master, "15 MB");
    let notice = await_code(&master, "notices", "SERVER_UNUSED").to_string();
    assert!(notice.contains(alone.volume_url().trim_start_matches("http://")), "{notice}");

    let _partner = in_rack(&master, "b").start();
    assert_space_left(&master, "25 MB");
    assert!(!await_healthy(&master)["notices"].to_string().contains("SERVER_UNUSED"));
    let ssd = tempfile::tempdir().unwrap();
    let _other_type = in_rack(&master, "a").dir(format!("{}:ssd", ssd.path().display())).start();
    assert_space_left(&master, "25 MB");
    await_code(&master, "notices", "SERVER_UNUSED");
}

/// The second server moves from one rack to another, and a third takes its place.
fn relabel_and_correct(replication: &str, [before, after]: [&str; 2], list: &str) {
    let master = master(replication);
    let _first = in_rack(&master, "a").start();
    let mut second = in_rack(&master, before).start();
    eventually("an upload", LIMIT, || try_submit(&master.master_url(), "a file").ok());
    assert!(!await_healthy(&master).to_string().contains("REPLICAS_MISPLACED"));
    assert!(second.terminate().success());
    let _relabelled = in_rack(&master, after).dir(second.dir()).start();
    await_code(&master, list, "REPLICAS_MISPLACED");

    let _third = in_rack(&master, before).start();
    wait_until_whole(&master);
    for command in await_code(&master, list, "REPLICAS_MISPLACED")["commands"].as_array().unwrap() {
        administer(&master, command.as_str().unwrap().trim_start_matches("dulse "));
    }
    assert!(!await_healthy(&master).to_string().contains("REPLICAS_MISPLACED"));
}

#[test]
#[ignore = "scenario"]
fn scenario_replicas_that_come_to_share_a_rack_are_a_finding_whose_remedy_works() {
    relabel_and_correct("010", ["b", "a"], "findings");
}

#[test]
#[ignore = "scenario"]
fn scenario_replicas_that_are_further_apart_than_asked_are_a_notice_whose_remedy_works() {
    relabel_and_correct("001", ["a", "b"], "notices");
}
