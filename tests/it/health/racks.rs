//! A replication's digits are the minimum separation of replicas. Locations and disk types that do
//! not satisfy it are reported, and add no capacity.

use std::collections::BTreeSet;

use serde_json::Value;

use super::{LIMIT, await_healthy, health, page};
use crate::{
    backup::commands::administer,
    copies::{copies, wait_until_whole},
    harness::{Role, Server, ServerBuilder, eventually},
    http::get,
    masters::{Addresses, ready, try_submit},
    needles::try_assign,
};

fn master(replication: &str) -> Server {
    let builder = Server::builder().role(Role::Master).flag("--volume-size-limit=1MB");
    builder.flag(format!("--default-replication={replication}")).start()
}

/// The servers share a disk, so only their slots give each a capacity of its own.
fn in_rack(master: &Server, rack: &str) -> ServerBuilder {
    master.volume_server().flag(format!("--rack={rack}")).flag("--max-volumes=10")
}

fn in_center(master: &Server, data_center: &str) -> ServerBuilder {
    in_rack(master, "r").flag(format!("--data-center={data_center}"))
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
    let _three = [(); 3].map(|()| in_center(&master, "a").start());
    let alone = in_center(&master, "b").start();
    assert_space_left(&master, "15 MB");
    let notice = await_code(&master, "notices", "SERVER_UNUSED").to_string();
    assert!(notice.contains(alone.volume_url().trim_start_matches("http://")), "{notice}");

    let _partner = in_center(&master, "b").start();
    assert_space_left(&master, "25 MB");
    assert!(!await_healthy(&master)["notices"].to_string().contains("SERVER_UNUSED"));
    let ssd = tempfile::tempdir().unwrap();
    let _other_type = in_center(&master, "a").dir(format!("{}:ssd", ssd.path().display())).start();
    assert_space_left(&master, "25 MB");
    await_code(&master, "notices", "SERVER_UNUSED");
}

#[test]
fn three_servers_with_a_rack_each_store_two_replicas() {
    let addresses = Addresses::choose();
    let start = |n| addresses.both(n, &[&format!("--rack=r{n}")]);
    let servers = ready((0..3).map(start).collect());
    let fid = eventually("an upload", LIMIT, || try_submit(&addresses.url(0), "a file").ok());
    eventually("two replicas", LIMIT, || (copies(&servers[0], &fid).len() == 2).then_some(()));
    let health = await_healthy(&servers[0]).to_string();
    assert!(
        !health.contains("REPLICAS_MISPLACED") && !health.contains("SERVER_UNUSED"),
        "{health}"
    );
}

/// The addresses of the servers that have a file.
fn holders(master: &Server, fid: &str) -> BTreeSet<String> {
    let suffix = format!("/{fid}");
    copies(master, fid).iter().map(|url| url.trim_end_matches(&suffix).to_owned()).collect()
}

fn run_remedy(master: &Server, finding: &Value) {
    for command in finding["commands"].as_array().unwrap() {
        administer(master, command.as_str().unwrap().trim_start_matches("dulse "));
    }
    assert!(!await_healthy(master).to_string().contains("REPLICAS_MISPLACED"));
}

#[test]
#[ignore = "scenario"]
fn scenario_replicas_that_come_to_share_a_rack_are_separated() {
    let master = master("010");
    let _first = in_rack(&master, "a").start();
    let mut second = in_rack(&master, "b").start();
    let fid = eventually("an upload", LIMIT, || try_submit(&master.master_url(), "a file").ok());
    assert!(second.terminate().success());
    let _relabelled = in_rack(&master, "a").dir(second.dir()).start();
    await_code(&master, "findings", "REPLICAS_MISPLACED");

    let third = in_rack(&master, "c").start();
    eventually("a replica in the third rack", LIMIT, || {
        holders(&master, &fid).contains(&third.volume_url()).then_some(())
    });
    assert!(!await_healthy(&master).to_string().contains("REPLICAS_MISPLACED"));
    assert_eq!(get(&format!("{}/{fid}", third.volume_url())).text(), "a file");
}

#[test]
#[ignore = "scenario"]
fn scenario_replicas_in_an_unnamed_rack_stay_and_new_files_go_to_a_new_volume() {
    let master = master("010");
    let _first = master.volume_server().start();
    let mut second = in_rack(&master, "b").start();
    let assign = |query: &str| eventually("a fid", LIMIT, || try_assign(&master, query).ok()).fid;
    let old = assign("collection=photos");
    assert!(second.terminate().success());
    let _without_its_flag = master.volume_server().dir(second.dir()).start();
    let third = in_rack(&master, "c").start();
    // An empty server would get a volume in any case.
    assign("collection=other");
    wait_until_whole(&master);

    let is_separated = |fid: &str| holders(&master, fid).contains(&third.volume_url());
    eventually("a new volume", LIMIT, || is_separated(&assign("collection=photos")).then_some(()));
    for _ in 0..20 {
        assert!(is_separated(&assign("collection=photos")));
    }
    assert!(!is_separated(&old));
    run_remedy(&master, &await_code(&master, "findings", "REPLICAS_MISPLACED"));
    assert!(is_separated(&old));
}

#[test]
#[ignore = "scenario"]
fn scenario_replicas_in_an_extra_data_center_are_a_notice_whose_remedy_works() {
    let master = master("001");
    let _first = in_center(&master, "a").start();
    let mut second = in_center(&master, "a").start();
    eventually("an upload", LIMIT, || try_submit(&master.master_url(), "a file").ok());
    assert!(second.terminate().success());
    let _relabelled = in_center(&master, "b").dir(second.dir()).start();
    await_code(&master, "notices", "REPLICAS_MISPLACED");

    let _third = in_center(&master, "a").start();
    wait_until_whole(&master);
    run_remedy(&master, &await_code(&master, "notices", "REPLICAS_MISPLACED"));
}

#[test]
#[ignore = "scenario"]
fn scenario_replicas_in_three_racks_are_lowered_to_two() {
    let master = master("002");
    let _servers = ["a", "b", "c"].map(|rack| in_rack(&master, rack).start());
    let fid = eventually("a fid", LIMIT, || try_assign(&master, "collection=photos").ok()).fid;
    wait_until_whole(&master);
    assert_eq!(holders(&master, &fid).len(), 3);
    administer(&master, "collection replication photos 001 --yes");
    eventually("two replicas", LIMIT, || (holders(&master, &fid).len() == 2).then_some(()));
}

#[test]
#[cfg(target_os = "linux")]
#[ignore = "scenario"]
fn scenario_the_status_says_whether_a_rack_may_be_lost_and_its_command_makes_it_so() {
    let machines = super::machines::Machines::new();
    let _master = machines.only_master().start();
    let start = |(n, rack)| machines.volume_server(n, n).flag(format!("--rack={rack}")).start();
    let _servers = [(1, "a"), (2, "a"), (3, "b"), (4, "b")].map(start);
    let set_replication = |xyz| machines.succeed(&["cluster", "set-replication", xyz]);
    set_replication("001");
    let files = machines.upload(0, 5);
    let await_data = |text: &str| {
        eventually(text, LIMIT, || {
            machines.health(0)?["safety"]["data"]["text"].as_str()?.contains(text).then_some(())
        });
    };
    await_data("It does not survive losing a rack: run `dulse cluster set-replication 010`.");
    set_replication("010");
    await_data("It also survives losing any one rack.");
    for places in files.iter().map(|file| machines.places_of(file)) {
        assert!(places.first() <= Some(&2) && places.last() >= Some(&3), "{places:?}");
    }
    machines.await_readable(&files);

    let said = set_replication("001");
    assert!(said.contains("too, repeat this with --yes"), "{said}");
}
