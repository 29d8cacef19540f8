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
    assert!(complete(&master, &json!({"do": "scrub"}), "done").contains("1 corrupt, 1 repaired"));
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
    let _third = start();
    let drain = json!({"do": "drain", "server": address(&servers[0])});
    await_preview(&master, &drain, "will move");
    step(&master, "start", &drain);
    await_page(&master, "/ui/volumes", "writable</b> <b class=\"working\">moving</b>");
}
