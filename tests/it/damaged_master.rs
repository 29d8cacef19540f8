//! A master whose `raft.redb` is damaged rejoins its peers, but only once they can do without it.

use std::{fs, path::Path};

use reqwest::Method;
use serde_json::Value;

use crate::{
    harness::{Role, Server, dulse, eventually, run},
    http::{Answer, attempt},
    masters::try_submit,
    several_disks::{Disks, LIMIT, Stored, admin, assert_refused, await_whole, health},
    strace::{MEDIUM_ERRORS, can_trace, with_unreadable, with_unreadable_disk},
};

const DATABASE: &str = "raft.redb";
/// The key of the object that the tests corrupt in the log.
const KEY: &str = "recent-key";

fn offsets_of_key(bytes: &[u8]) -> Vec<usize> {
    let texts = bytes.windows(KEY.len()).enumerate();
    texts.filter(|(_, text)| *text == KEY.as_bytes()).map(|(at, _)| at).collect()
}

/// Stores objects and files, and waits until the masters in `dirs` have [`KEY`] in their logs.
fn store(server: &Server, dirs: &[&Path]) -> Stored {
    let stored = Stored::on(server);
    stored.s3.put(&format!("/bucket/{KEY}"), Vec::new());
    for dir in dirs {
        eventually("the key is in the log", LIMIT, || {
            offsets_of_key(&fs::read(dir.join(DATABASE)).unwrap()).pop()
        });
    }
    stored
}

/// Flips a bit of [`KEY`] in the database in `dir`, which leaves the log entry valid. Returns the
/// intact bytes.
fn flip(dir: &Path) -> Vec<u8> {
    let intact = fs::read(dir.join(DATABASE)).unwrap();
    let mut bytes = intact.clone();
    offsets_of_key(&intact).into_iter().for_each(|at| bytes[at] ^= 1);
    fs::write(dir.join(DATABASE), bytes).unwrap();
    intact
}

fn try_get(url: &str) -> Option<Answer> {
    attempt(Method::GET, url, &[], Vec::new()).ok()
}

fn await_text(url: &str, status: u16, text: &str) {
    eventually(&format!("{status} with {text:?} from {url}"), LIMIT, || {
        try_get(url).filter(|response| response.status == status && response.text().contains(text))
    });
}

fn nodes(server: &Server) -> Vec<Value> {
    let health = health(server);
    health["masters"].as_array().unwrap().iter().map(|master| master["node"].clone()).collect()
}

/// Waits until the cluster is healthy with three masters, of which one is not among the `old`.
fn await_one_new_node(server: &Server, old: &[Value]) {
    eventually("a new node", LIMIT, || {
        let now = nodes(server);
        (now.len() == 3 && now.iter().filter(|node| !old.contains(node)).count() == 1).then_some(())
    });
    await_whole(server, 3);
}

#[test]
#[ignore = "scenario"]
fn scenario_two_damaged_masters_wait_and_serve_and_one_rejoins_once_the_other_is_restored() {
    let mut machines = [(); 3].map(|()| Disks::choose());
    let peers = machines.each_ref().map(Disks::master_address).join(",");
    let mut servers = machines.each_ref().map(|machine| {
        let master_dir = format!("--master-dir={}", machine.dir(2).display());
        let server = machine.server(&[1]).flag(master_dir).flag(format!("--peers={peers}"));
        server.flag("--default-replication=000").spawn()
    });
    servers.iter_mut().for_each(|server| server.await_ready());
    await_whole(&servers[0], 3);
    let fid = eventually("an upload", LIMIT, || try_submit(&servers[0].master_url(), "kept").ok());
    // The server with that file comes first.
    let volume = format!("{}.dat", fid.split_once(',').unwrap().0);
    let holder = machines.iter().position(|it| it.dir(1).join(&volume).exists()).unwrap();
    machines.rotate_left(holder);
    servers.rotate_left(holder);
    let dirs = [0, 1].map(|number| machines[number].dir(2));
    let stored = store(&servers[0], &[&dirs[0], &dirs[1]]);
    let old_nodes = nodes(&servers[2]);
    servers[..2].iter_mut().for_each(|server| assert!(server.terminate().success()));
    let [_, intact] = dirs.each_ref().map(|dir| flip(dir));
    let damaged = fs::read(dirs[0].join(DATABASE)).unwrap();

    servers[..2].iter_mut().for_each(|server| server.spawn());
    for (machine, server) in machines.iter().zip(&servers[..2]) {
        let master = machine.url("master-port");
        await_text(&format!("{master}/cluster/health"), 503, "no leader has responded");
        await_text(&format!("{master}/healthz"), 200, "alive");
        assert!(server.stderr().contains("cannot rejoin the others yet"), "{}", server.stderr());
    }
    await_text(&format!("{}/{fid}", machines[0].url("volume-port")), 200, "kept");
    assert!(servers[1].terminate().success());
    assert!(dirs.iter().all(|dir| !dir.join("damaged-1").exists()));

    fs::write(dirs[1].join(DATABASE), intact).unwrap();
    servers[1].restart();
    servers[0].await_ready();
    await_one_new_node(&servers[2], &old_nodes);
    assert!(fs::read(dirs[0].join("damaged-1").join(DATABASE)).unwrap() == damaged);
    let transfer = ["cluster", "masters", "transfer", "--to", &machines[0].master_address()];
    eventually("the new master leads", LIMIT, || {
        admin(&servers[2], &transfer).status.success().then_some(())
    });
    stored.assert_kept(&servers[0]);
    assert_eq!(stored.s3.get(&format!("/bucket/{KEY}")).status, 200);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_damaged_master_of_a_server_with_three_disks_rejoins_on_its_disk() {
    let disks = Disks::choose();
    let mut server = disks.server(&[1, 2, 3]).start();
    let dir = disks.dir(2).join("master");
    let stored = store(&server, &[&dir]);
    await_whole(&server, 3);
    let old_nodes = nodes(&server);
    assert!(server.terminate().success());
    flip(&dir);

    server.restart();
    await_one_new_node(&server, &old_nodes);
    assert!(dir.join("damaged-1").join(DATABASE).exists());
    stored.assert_kept(&server);

    let worn_disk = || {
        let findings = health(&server)["notices"].as_array().unwrap().clone();
        findings.into_iter().find(|finding| finding["code"] == "DISK_WORN")
    };
    let notice = eventually("the disk is named", LIMIT, worn_disk).to_string();
    assert!(notice.contains(&format!("the disk of {} had", dir.display())), "{notice}");
    fs::remove_dir_all(dir.join("damaged-1")).unwrap();
    eventually("the notice ends", LIMIT, || worn_disk().is_none().then_some(()));
}

#[test]
#[ignore = "scenario"]
fn scenario_a_lone_damaged_master_is_refused_with_steps_that_bring_its_files_back() {
    let disks = Disks::choose();
    let mut server = disks.server(&[1]).start();
    let dir = disks.dir(1).join("master");
    store(&server, &[&dir]);
    let fid = eventually("an upload", LIMIT, || try_submit(&server.master_url(), "kept").ok());
    let volumes = server.volume_address();
    assert!(server.terminate().success());
    flip(&dir);
    let advice = format!("move the files in {} aside, start it again, and run", dir.display());
    assert_refused(disks.server(&[1]), &advice);

    fs::rename(&dir, disks.dir(2)).unwrap();
    server.spawn();
    let master = format!("--master={}", disks.master_address());
    eventually("a recovery", LIMIT, || {
        let output = run(dulse().args(["cluster", "recover", "--from", &volumes, &master]));
        output.status.success().then_some(())
    });
    server.await_ready();
    await_text(&format!("{}/{fid}", server.volume_url()), 200, "kept");
}

#[test]
#[ignore = "scenario"]
fn scenario_a_read_error_is_damage_only_if_another_file_can_be_read() {
    if !can_trace() {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let master = || Server::builder().role(Role::Master).dir(dir.path());
    assert!(master().start().terminate().success());
    let database = dir.path().join(DATABASE);
    for error in MEDIUM_ERRORS {
        assert_refused(with_unreadable(master(), &database, error), "has a bad sector");
        assert_refused(with_unreadable_disk(master(), error), "that disk's cable");
    }
}
