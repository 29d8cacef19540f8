//! Servers that leave the cluster, and volumes that are deleted.

mod cancellation;
mod replacement;

use std::process::Output;

use crate::{
    copies::{LIMIT, cluster, copies, lose, wait_until_whole},
    harness::{Role, Server, dulse, eventually, run},
    http::get,
    needles::{Needles, try_assign},
};

fn ask(master: &Server, args: &[&str]) -> Output {
    run(dulse().args(args).env("DULSE_MASTER", master.master_address()))
}

#[track_caller]
fn told(master: &Server, args: &[&str], code: i32) -> String {
    let output = ask(master, args);
    assert_eq!(output.status.code(), Some(code), "{output:?}");
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

fn address(server: &Server) -> String {
    server.volume_url().trim_start_matches("http://").to_owned()
}

fn verdict(master: &Server) -> String {
    let health = get(&format!("{}/cluster/health", master.master_url())).json();
    health["verdict"].as_str().unwrap().to_owned()
}

#[test]
fn a_server_is_drained_switched_off_and_forgotten() {
    let (master, mut servers) = cluster(3);
    let mut needles = Needles::default();
    let fids: Vec<String> =
        (0..60).map(|n| needles.put(&master, format!("needle {n}").as_bytes()).fid).collect();
    let leaving = address(&servers[0]);
    let drained = told(&master, &["cluster", "drain", &leaving], 0);
    assert!(drained.contains("can be shut down"), "{drained}");
    wait_until_whole(&master);
    for fid in &fids {
        let urls = copies(&master, fid);
        assert!(urls.len() == 2 && !urls.iter().any(|url| url.contains(&leaving)), "{urls:?}");
    }
    assert!(servers[0].terminate().success());
    needles.put(&master, b"without it");
    needles.assert_kept(&master);
    let forgotten = told(&master, &["cluster", "forget", &leaving], 0);
    assert!(forgotten.contains("no volumes were lost"), "{forgotten}");
    assert!(!told(&master, &["status"], 0).contains(&leaving));
    assert_eq!(verdict(&master), "healthy");
    let last = told(&master, &["cluster", "drain", &address(&servers[1])], 1);
    assert!(last.contains("2 replicas need 2 volume servers"), "{last}");
}

#[test]
fn a_server_whose_exit_the_leader_notices_late_is_forgotten() {
    let (master, mut servers) = cluster(3);
    let leaving = address(&servers[0]);
    told(&master, &["cluster", "drain", &leaving], 0);
    let master = master.master_address();
    let forget = std::thread::spawn(move || {
        run(dulse().args(["cluster", "forget", &leaving]).env("DULSE_MASTER", master))
    });
    std::thread::sleep(std::time::Duration::from_millis(300));
    servers[0].kill9();
    let output = forget.join().unwrap();
    assert!(output.status.success(), "{output:?}");
}

/// Uploads a needle to `server`, and returns its fid.
fn put_on(master: &Server, server: &Server, needles: &mut Needles, body: &[u8]) -> String {
    let assigned = try_assign(master, &format!("dataNode={}", address(server))).unwrap();
    let answer = crate::http::send(reqwest::Method::PUT, &assigned.url, &[], body.to_vec());
    assert_eq!(answer.status, 201);
    needles.note(&assigned.fid, body);
    assigned.fid
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_only_copies_move_to_other_servers_and_back() {
    let master = Server::builder().role(Role::Master).start();
    let volume = || Server::builder().role(Role::Volume).master_of(&master).start();
    let mut servers = [volume(), volume()];
    let [here, there] = [0, 1].map(|n| address(&servers[n]));
    let mut needles = Needles::default();
    let fid = put_on(&master, &servers[0], &mut needles, b"moved");
    let deleted = put_on(&master, &servers[0], &mut needles, b"deleted");
    let url = copies(&master, &deleted).remove(0);
    assert_eq!(crate::http::send(reqwest::Method::DELETE, &url, &[], Vec::new()).status, 202);
    needles.note_deleted(&deleted);
    let id = fid.split(',').next().unwrap();
    for to in [&there, &here, &there] {
        let moved = eventually("the copy from before is gone", LIMIT, || {
            let asked = ask(&master, &["volume", "move", id, "--to", to]);
            asked.status.success().then(|| String::from_utf8(asked.stdout).unwrap())
        });
        assert!(moved.contains(&format!("{to} has a replica of volume {id}")), "{moved}");
        let urls = copies(&master, &fid);
        assert!(urls.len() == 1 && urls[0].contains(to.as_str()), "{urls:?}");
        needles.assert_kept(&master);
        let overwritten = crate::http::send(reqwest::Method::PUT, &urls[0], &[], to.clone().into());
        assert_eq!(overwritten.status, 201);
        needles.note(&fid, to.as_bytes());
    }
    let nowhere = told(&master, &["volume", "move", id, "--to", "127.0.0.1:1"], 1);
    assert!(nowhere.contains("unknown volume server 127.0.0.1:1"), "{nowhere}");
    assert!(told(&master, &["cluster", "balance"], 0).contains("are balanced"));
    told(&master, &["cluster", "drain", &there], 0);
    assert!(servers[1].terminate().success());
    needles.assert_kept(&master);
}

#[test]
#[ignore = "scenario"]
fn scenario_what_is_lost_with_a_server_is_named_before_it_is_given_up() {
    let master = Server::builder().role(Role::Master).start();
    let volume = || Server::builder().role(Role::Volume).master_of(&master).start();
    let mut servers = [volume(), volume()];
    let [lost, kept] = [0, 1].map(|n| {
        let mut needles = Needles::default();
        (put_on(&master, &servers[n], &mut needles, b"x"), needles)
    });
    let gone = address(&servers[0]);
    let there = told(&master, &["cluster", "forget", &gone, "--yes"], 1);
    assert!(there.contains("drain it first"), "{there}");
    lose(&master, &mut servers[0]);
    let volume = lost.0.split(',').next().unwrap().to_owned();
    let asked = told(&master, &["cluster", "forget", &gone], 1);
    assert!(asked.contains(&volume) && asked.contains("--yes"), "{asked}");
    assert_eq!(verdict(&master), "unavailable");
    told(&master, &["cluster", "forget", &gone, "--yes"], 0);
    eventually("the cluster is healthy", LIMIT, || (verdict(&master) == "healthy").then_some(()));
    kept.1.assert_kept(&master);
}

#[test]
fn what_was_lost_with_two_servers_is_given_up_with_the_second() {
    let (master, mut servers) = cluster(2);
    let mut needles = Needles::default();
    let fid = needles.put(&master, b"on both").fid;
    let [first, second] = [0, 1].map(|n| address(&servers[n]));
    for server in &mut servers {
        lose(&master, server);
    }
    let forgotten = told(&master, &["cluster", "forget", &first], 0);
    assert!(forgotten.contains("no volumes were lost"), "{forgotten}");
    let asked = told(&master, &["cluster", "forget", &second], 1);
    assert!(asked.contains(fid.split(',').next().unwrap()) && asked.contains("--yes"), "{asked}");
}

#[test]
#[ignore = "scenario"]
fn scenario_deleting_a_collection_needs_confirmation_and_keeps_the_others() {
    let (master, _servers) = cluster(2);
    let mut needles = Needles::default();
    needles.put(&master, b"kept");
    let assigned = try_assign(&master, "collection=pictures").unwrap();
    let url = assigned.url.clone();
    assert_eq!(crate::http::send(reqwest::Method::PUT, &url, &[], b"x".to_vec()).status, 201);
    let command = ["collection", "delete", "pictures", "--yes"];
    eventually("it is counted", LIMIT, || {
        told(&master, &command[..3], 1).contains("has 1 file in").then_some(())
    });
    assert_eq!(get(&url).status, 200);
    told(&master, &command, 0);
    eventually("it is gone", LIMIT, || (get(&url).status == 404).then_some(()));
    told(&master, &command, 1);
    needles.assert_kept(&master);
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_servers_that_hold_both_replicas_are_drained_at_once_without_the_repair_delay() {
    let master = Server::builder().role(Role::Master).flag("--default-replication=001");
    let master = master.flag("--repair-delay=1h").start();
    let leaving = [(); 2].map(|()| master.volume_server().start());
    crate::needles::grow(&master, 8);
    let mut needles = Needles::default();
    (0..40).for_each(|n| drop(needles.put(&master, format!("needle {n}").as_bytes())));
    let _staying = [(); 2].map(|()| master.volume_server().start());

    std::thread::scope(|scope| {
        for address in leaving.iter().map(address) {
            let master = &master;
            scope.spawn(move || told(master, &["cluster", "drain", &address], 0));
        }
    });
    drop(leaving);
    needles.assert_kept(&master);
}
