//! What the pages say when a replica is corrupt, or a machine stops or leaves.

use std::os::unix::fs::FileExt;

use serde_json::json;

use super::operator::{
    LIMIT, TOKEN, address, await_preview, command, complete, fetch, step, token_file, upload,
};
use crate::{
    copies::{lose, wait_until_whole},
    harness::{Role, Server, eventually},
};

fn cluster(servers: usize, flags: &[&str]) -> (Server, Vec<Server>) {
    let (_file, flag) = token_file(TOKEN);
    let master = Server::builder().role(Role::Master).flag(flag).flag("--default-replication=001");
    let master = flags.iter().fold(master, |master, flag| master.flag(*flag)).start();
    let servers = (0..servers).map(|_| master.volume_server().start()).collect();
    (master, servers)
}

#[track_caller]
pub fn await_page(master: &Server, path: &str, words: &str) -> String {
    eventually(words, LIMIT, || {
        Some(fetch(master, path).text()).filter(|page| page.contains(words))
    })
}

#[test]
fn a_scrub_whose_findings_are_repaired_succeeds_and_leaves_an_event() {
    let (master, servers) = cluster(2, &[]);
    let (_, volume) = upload(&master, "", 20_000);
    let path = servers[0].dir().join(format!("{volume}.dat"));
    let file = std::fs::File::options().write(true).open(path).unwrap();
    file.write_all_at(b"corrupt!", 10_000).unwrap();
    file.sync_all().unwrap();
    let scrub = json!({"do": "scrub"});
    await_preview(&master, &scrub, "repaired from other replicas");
    let result = complete(&master, &scrub, "done");
    assert!(result.starts_with("1 volume (2 replicas), "), "{result}");
    assert!(result.ends_with("1 corrupt record, 1 repaired"), "{result}");
    await_page(&master, "/ui/events", "repaired 1 corrupt needle");
}

#[test]
fn links_to_volumes_filter_by_field() {
    let (master, mut servers) = cluster(2, &[]);
    for collection in ["photos", "photos-old"] {
        upload(&master, &format!("collection={collection}"), 1);
    }
    assert!(fetch(&master, "/ui/collections").text().contains("volumes?q=collection=photos\""));
    assert!(fetch(&master, "/ui/volumes?q=collection=photos").text().contains("<h2>1 volume "));
    let dead = format!("/ui/volumes?q=server={}", address(&servers[0]));
    lose(&master, &mut servers[0]);
    await_page(&master, "/ui/volumes", "missing copies");
    assert!(fetch(&master, "/ui/servers").text().contains(&dead));
    assert!(fetch(&master, &dead).text().contains("<h2>2 volumes "));
}

#[test]
fn a_cancelled_drain_of_a_stopped_server_says_that_it_is_stopped() {
    let (master, mut servers) = cluster(3, &[]);
    let action = |verb| json!({"do": verb, "server": address(&servers[0])});
    let [drain, cancel] = ["drain", "cancel_drain"].map(action);
    complete(&master, &drain, "done");
    assert!(servers[0].terminate().success());
    await_preview(&master, &cancel, "once it is started");
    assert!(complete(&master, &cancel, "done").contains("is not running"));
}

#[test]
fn the_pages_use_words_for_a_missing_volume_a_long_maintenance_and_a_needless_vacuum() {
    let (master, servers) = cluster(2, &[]);
    let missing = fetch(&master, "/ui/volumes/99");
    assert!(missing.status == 404 && missing.text().contains("<h1>"), "{}", missing.text());
    complete(
        &master,
        &json!({"do": "maintenance", "server": address(&servers[0]), "secs": 5_430}),
        "done",
    );
    let page = await_page(&master, "/ui", "in maintenance for another 90 min");
    assert!(page.contains("on disk") && page.contains("<code>dulse s3 env</code>"));
    let vacuum = json!({"do": "vacuum", "garbage_threshold": 0.3});
    assert_eq!(step(&master, "preview", &vacuum).json()["state"], "done");
}

#[test]
#[ignore = "scenario"]
fn scenario_a_server_that_returns_from_maintenance_is_not_replaced() {
    let (master, mut servers) = cluster(2, &["--repair-delay=1s"]);
    for number in 0..8 {
        upload(&master, &format!("collection=c{number}"), 20_000);
    }
    let spare = master.volume_server().start();
    command(&master, &format!("cluster maintenance --for=1h {}", address(&servers[0])));
    lose(&master, &mut servers[0]);
    std::thread::sleep(std::time::Duration::from_secs(2));
    servers[0].restart();
    wait_until_whole(&master);
    let created = std::fs::read_dir(spare.dir()).unwrap().flatten().map(|file| file.path());
    let replicas = created.filter(|path| path.extension().is_some_and(|it| it == "dat"));
    assert_eq!(replicas.count(), 0);
    let repairs = master
        .stderr()
        .lines()
        .filter(|line| line.contains("bringing the replica"))
        .map(|line| line.split(" on server ").nth(1).unwrap().to_owned())
        .collect::<std::collections::BTreeSet<_>>();
    assert!(repairs.len() <= 1, "{repairs:?}");
}

#[test]
#[ignore = "scenario"]
fn scenario_a_volume_shows_its_move_while_it_is_copied() {
    let (master, _) = cluster(0, &[]);
    let start = || master.volume_server().flag("--repair-rate=100KB").start();
    let servers = [start(), start()];
    upload(&master, "", 8 << 20);
    let third = start();
    let drain = json!({"do": "drain", "server": address(&servers[0])});
    await_preview(&master, &drain, "will move");
    step(&master, "start", &drain);
    let row =
        format!("writable</b> <b class=\"working\">moving</b> <small>to {}<", address(&third));
    let page = await_page(&master, "/ui/volumes?q=state=moving", &row);
    assert!(page.contains(" moving</a>"), "{page}");
}

#[test]
fn a_volume_advises_another_server_only_until_it_is_being_copied() {
    let (master, _) = cluster(0, &["--repair-delay=1s"]);
    let start = || master.volume_server().flag("--repair-rate=100KB").start();
    let mut servers = [start(), start()];
    let path = format!("/ui/volumes/{}", upload(&master, "", 8 << 20).1);
    lose(&master, &mut servers[0]);
    await_page(&master, &path, "add a volume server");
    let third = start();
    await_page(&master, &path, &format!("is being copied to {}", address(&third)));
}

#[test]
fn the_pages_of_a_lost_volume_show_commands_as_code() {
    let (master, _) = cluster(0, &[]);
    let mut server = master.volume_server().start();
    let (needle, volume) = upload(&master, "replication=000", 100);
    lose(&master, &mut server);
    await_page(&master, "/ui/volumes", "<code>dulse volume restore ID");
    let file = format!("/ui/fids?fid={}", needle.fid);
    for path in ["/ui", "/ui/events", "/ui/volumes", &format!("/ui/volumes/{volume}"), &file] {
        let page = fetch(&master, path).text();
        assert!(!page.contains('`'), "{path}: {page}");
    }
}

#[test]
fn a_restarted_master_does_not_list_an_old_repair_as_new() {
    let (mut master, mut servers) = crate::copies::cluster(2);
    upload(&master, "", 100);
    lose(&master, &mut servers[0]);
    await_page(&master, "/ui/events", "replica missing");
    master.kill9();
    master.restart();
    await_page(&master, "/ui/volumes", "missing copies");
    let page = await_page(&master, "/ui/events", "became the leader");
    assert!(!page.contains("replica missing"), "{page}");
}
