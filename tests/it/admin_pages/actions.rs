//! Each action has a preview that changes nothing, and progress up to its effect.

use std::os::unix::fs::FileExt;

use reqwest::Method;
use serde_json::json;

use super::operator::{
    LIMIT, TOKEN, address, await_preview, command, complete, fetch, post, post_with_token, step,
    token_file, upload,
};
use crate::{
    capacity::{mount_point, on_small_disk},
    copies::lose,
    harness::{Role, Server, eventually},
    http::{get, send},
    masters::Addresses,
    needles::{Needles, body},
};

fn cluster(volume_servers: usize) -> (Server, Vec<Server>) {
    let (_file, flag) = token_file(TOKEN);
    let master = Server::builder().role(Role::Master).flag(flag);
    let master = master.flag("--trusted-clients=owner").start();
    let servers = (0..volume_servers).map(|_| master.volume_server().start()).collect();
    (master, servers)
}

#[test]
#[ignore = "scenario"]
fn scenario_a_server_is_drained_and_forgotten_through_a_follower() {
    let (_file, flag) = token_file(TOKEN);
    let addresses = Addresses::choose();
    let mut masters =
        [0, 1, 2].map(|n| addresses.master_with(n, &[&flag, "--default-replication=000"]));
    for master in &mut masters {
        master.await_ready();
    }
    let follower = masters
        .iter()
        .find(|it| fetch(it, "/cluster/health").json()["is_leader"] == false)
        .unwrap();
    let mut leaving = follower.volume_server().start();
    let mut needles = Needles::default();
    needles.note(&upload(follower, "", 100).0.fid, &body(1, 100));
    let server = address(&leaving);
    let [drain, cancel, forget] =
        ["drain", "cancel_drain", "forget"].map(|verb| json!({"do": verb, "server": server}));
    assert!(step(follower, "preview", &drain).error(409, "conflict").contains("add one first"));

    let _staying = follower.volume_server().start();
    await_preview(follower, &drain, "will move to other servers");
    assert!(!command(follower, "status").contains("draining"));
    assert_eq!(step(follower, "start", &drain).status, 200);
    complete(follower, &cancel, "done");
    assert_eq!(step(follower, "progress", &drain).json()["state"], "failed", "it must not resume");
    assert!(complete(follower, &drain, "done").contains("can be shut down"));

    assert!(step(follower, "start", &forget).error(409, "conflict").contains("is running"));
    assert!(leaving.terminate().success());
    await_preview(follower, &forget, "No volume will be lost");
    assert!(command(follower, "status").contains(&server));
    complete(follower, &forget, "done");
    eventually("the follower has forgotten it", LIMIT, || {
        (!command(follower, "status").contains(&server)).then_some(())
    });
    needles.assert_kept(follower);
}

#[test]
fn data_is_given_up_only_as_the_preview_described_it() {
    let (master, mut servers) = cluster(1);
    let path = format!("/cluster/volumes/{}", upload(&master, "", 100).1);
    let forget = json!({"do": "forget", "server": address(&servers[0])});
    lose(&master, &mut servers[0]);
    assert!(complete(&master, &json!({"do": "scrub"}), "failed").contains("is skipped"));
    let start = |loss| {
        post_with_token(&master, &json!({"step": "start", "action": forget, "accepted_loss": loss}))
    };
    start(json!(null)).error(409, "conflict");
    start(json!("another loss")).error(409, "conflict");
    let preview = await_preview(&master, &forget, "loses this data");
    assert_eq!(fetch(&master, &path).json()["replicas"][0]["state"], "unreachable");
    assert_eq!(start(preview["loss"].clone()).json()["state"], "done");
    fetch(&master, &path).error(404, "volume_not_found");
}

#[test]
#[ignore = "scenario"]
fn scenario_a_volume_is_vacuumed_scrubbed_and_encoded() {
    let (master, _servers) = cluster(3);
    let (needle, volume) = upload(&master, "", 20_000);
    assert_eq!(send(Method::PUT, &needle.url, &[], body(2, 20_000)).status, 201);
    let vacuum = |threshold| json!({"do": "vacuum", "garbage_threshold": threshold});
    await_preview(&master, &vacuum(0.1), &format!("Compacting volume {volume} "));
    await_preview(&master, &vacuum(0.9), "No volume");
    assert!(complete(&master, &vacuum(0.9), "done").starts_with("0 volumes compacted"));
    assert!(complete(&master, &vacuum(0.1), "done").starts_with("1 volume compacted"));

    let scrub = json!({"do": "scrub", "volume": volume});
    await_preview(&master, &scrub, "1 replica on 1 server");
    assert!(complete(&master, &scrub, "done").ends_with("no errors"));

    let encode = json!({"do": "encode", "volume": volume, "code": "2+1"});
    await_preview(&master, &encode, "one parity shard");
    assert!(!command(&master, &format!("volume show {volume}")).contains("2+1"));
    assert!(complete(&master, &encode, "done").ends_with("erasure-coded as 2+1"));
    eventually("its shards on its page", LIMIT, || {
        let page = fetch(&master, &format!("/ui/volumes/{volume}")).text();
        (page.matches(">intact<").count() == 3).then_some(())
    });
    assert_eq!(get(&needle.url).body, body(2, 20_000));
}

#[test]
fn a_vacuum_says_that_the_trash_keeps_the_deleted_files() {
    let (master, _servers) = cluster(1);
    let (needle, _) = upload(&master, "", 20_000);
    complete(&master, &json!({"do": "delete", "fid": needle.fid}), "done");
    let vacuum = json!({"do": "vacuum", "garbage_threshold": 0.1});
    await_preview(&master, &vacuum, "The trash keeps deleted files for up to 3 days");
    let result = complete(&master, &vacuum, "done");
    assert!(result.starts_with("1 volume compacted"), "{result}");
    assert!(result.contains("the trash keeps"), "{result}");
}

#[test]
fn a_deleted_file_is_undeleted_once() {
    let (master, _servers) = cluster(1);
    let (needle, volume) = upload(&master, "", 1_000);
    let [delete, undelete] =
        ["delete", "undelete"].map(|verb| json!({"do": verb, "fid": needle.fid}));
    await_preview(&master, &delete, "`dulse undelete`");
    complete(&master, &delete, "done");
    await_preview(&master, &undelete, "will be restored");
    assert_eq!(get(&needle.url).status, 404);
    assert_eq!(post(&master, &[], &json!({"step": "start", "action": undelete})).status, 401);
    assert_eq!(complete(&master, &undelete, "done"), "The file is restored.");
    assert_eq!(get(&needle.url).body, body(1, 1_000));
    assert_eq!(step(&master, "preview", &undelete).json()["state"], "done");

    let unknown = json!({"do": "undelete", "fid": format!("{volume},7777637037d6")});
    assert!(step(&master, "start", &unknown).error(409, "conflict").contains("no deleted version"));
}

#[test]
fn a_preview_promises_no_repair_without_a_replica_and_no_confirmation_without_work() {
    let (master, servers) = cluster(1);
    upload(&master, "", 100);
    await_preview(&master, &json!({"do": "scrub"}), "no other replica can repair them");
    let cancel = json!({"do": "cancel_drain", "server": address(&servers[0])});
    for action in [json!({"do": "balance"}), cancel] {
        assert_eq!(step(&master, "preview", &action).json()["state"], "done", "{action}");
    }
}

#[test]
fn a_scrub_that_finds_corruption_fails() {
    let (master, servers) = cluster(1);
    let (_, volume) = upload(&master, "", 20_000);
    let path = servers[0].dir().join(format!("{volume}.dat"));
    let file = std::fs::File::options().write(true).open(path).unwrap();
    file.write_all_at(b"corrupt", 10_000).unwrap();
    file.sync_all().unwrap();
    assert!(complete(&master, &json!({"do": "scrub"}), "failed").contains("1 corrupt record"));
}

#[test]
#[ignore = "scenario"]
fn scenario_a_balance_moves_volumes_to_a_new_server() {
    let Some(mount_point) = mount_point() else { return };
    let (master, _) = cluster(0);
    let add_server = || {
        on_small_disk(
            master.volume_server().flag("--min-free-space=1MB").flag("--max-volumes=50"),
            &mount_point,
            200,
        )
        .start()
    };
    let _first = add_server();
    for collection in ["a", "b", "c", "d"] {
        upload(&master, &format!("collection={collection}"), 5 << 20);
    }
    let added = add_server();
    let balance = json!({"do": "balance"});
    let target = address(&added);
    await_preview(&master, &balance, &format!("to {target}"));
    assert!(complete(&master, &balance, "done").contains("are balanced"));
    assert!(fetch(&master, "/ui/volumes").text().contains(&target));
}

#[test]
fn invalid_actions_are_refused() {
    let (master, servers) = cluster(1);
    for name in ["preview", "start"] {
        for action in [
            json!({"do": "format"}),
            json!({"do": "balance", "dry_run": true}),
            json!({"do": "scrub", "volumes": [1]}),
            json!({"do": "vacuum", "garbage_threshold": 30}),
            json!({"do": "drain", "server": "unknown"}),
            json!({"do": "maintenance", "server": address(&servers[0]), "secs": u64::MAX}),
            json!({"do": "encode", "volume": 1, "code": "many"}),
        ] {
            step(&master, name, &action).error(400, "bad_request");
        }
        step(&master, name, &json!({"do": "scrub", "volume": 99})).error(404, "volume_not_found");
    }
}
