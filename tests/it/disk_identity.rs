//! A disk is recognized wherever it is mounted, and reported as missing when it is not mounted.

mod hanging;
pub mod mount;
mod stalls;

use std::{fs, path::Path, process::Command};

use serde_json::Value;

use self::mount::Mount;
use crate::{
    harness::{Role, Server, ServerBuilder, eventually, run},
    masters::try_submit,
    several_disks::{Disks, LIMIT, Stored, assert_refused, await_finding, await_whole, health},
};

fn roster(dir: &Path) -> Value {
    serde_json::from_slice(&fs::read(dir.join("disks.json")).unwrap()).unwrap()
}

fn await_upload(server: &Server) {
    eventually("an upload", LIMIT, || try_submit(&server.master_url(), "needs a quorum").ok());
}

fn await_servers(server: &Server, state: &str, count: usize) {
    eventually(&format!("{count} servers are {state}"), LIMIT, || {
        let health = health(server);
        let found = health["servers"].as_array()?.iter().filter(|found| found["state"] == state);
        (found.count() == count).then_some(())
    });
}

fn has_state_set_aside(dir: &Path) -> bool {
    let mut names = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().file_name());
    names.any(|name| name.to_string_lossy().starts_with("master.unused"))
}

#[test]
#[ignore = "scenario"]
fn scenario_disks_of_a_dead_machine_bring_their_volumes_but_neither_its_master_nor_its_roster() {
    let [dead, host, third] = [(); 3].map(|()| Disks::choose());
    let peers = [&dead, &host, &third].map(Disks::master_address).join(",");
    let machine =
        |disks: &Disks, dirs: &[usize]| disks.server(dirs).flag(format!("--peers={peers}"));
    let mut servers = [(&dead, &[1, 2, 3, 4, 5][..]), (&host, &[1, 2]), (&third, &[1])]
        .map(|(disks, dirs)| machine(disks, dirs).spawn());
    servers.iter_mut().for_each(|server| server.await_ready());
    await_whole(&servers[2], 8);
    // The owner is recorded in the background, once the server knows the cluster's feature level.
    eventually("the roster has an owner", LIMIT, || {
        roster(&host.dir(1))["owner"].is_string().then_some(())
    });
    let [mut dead_server, mut host_server, witness] = servers;
    dead_server.kill9();
    let move_disk = |from, to| {
        // Machines usually have the same paths.
        let file = dead.dir(from).join("disks.json");
        let base = |disks: &Disks| disks.dir(0);
        let [old, new] = [&dead, &host].map(|disks| base(disks).with_file_name(""));
        let text = fs::read_to_string(&file).unwrap();
        fs::write(file, text.replace(old.to_str().unwrap(), new.to_str().unwrap())).unwrap();
        host.mount(to, &dead.dir(from));
    };

    assert!(host_server.terminate().success());
    let own = roster(&host.dir(1));
    move_disk(1, 3);
    assert_refused(machine(&host, &[1, 3]), "come from different machines");
    let host_server = machine(&host, &[1, 2, 3]).start();
    await_upload(&host_server);
    await_servers(&witness, "alive", 4);

    // Another one takes the place of a disk while the server runs.
    host.unmount(2);
    await_servers(&witness, "alive", 3);
    move_disk(2, 2);
    await_servers(&witness, "alive", 4);
    await_upload(&host_server);
    await_servers(&witness, "gone", 3);
    for dir in [1, 2, 3].map(|disk| host.dir(disk)) {
        assert_eq!(roster(&dir)["masters"], own["masters"]);
        assert_eq!(roster(&dir)["owner"], own["owner"]);
        assert!(!has_state_set_aside(&dir));
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_a_server_of_an_old_level_grows_to_three_disks_with_one_roster() {
    let disks = Disks::choose();
    let archive = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/level-2.tar.gz");
    fs::create_dir(disks.dir(1)).unwrap();
    let unpack = ["-xzf", archive, "--strip-components=1", "data"];
    assert!(run(Command::new("tar").args(unpack).current_dir(disks.dir(1))).status.success());
    let server = disks.server(&[1, 2, 3]).start();
    eventually("three voters", LIMIT, || {
        let health = health(&server);
        let voters =
            health["masters"].as_array()?.iter().filter(|found| found["role"] != "learner");
        (voters.count() == 3).then_some(())
    });
    eventually("format 2 with one owner", LIMIT, || {
        let [a, b, c] = [1, 2, 3].map(|disk| roster(&disks.dir(disk)));
        (a["version"] == 2 && a["owner"].is_string() && a == b && b == c).then_some(())
    });
}

/// Starts a server that has to wait for a disk.
fn spawn_waiting(builder: ServerBuilder) -> Server {
    let server = builder.spawn();
    eventually("the server waits or starts", LIMIT, || {
        assert!(!server.stdout().contains("ready"), "it started without its disks");
        server.stderr().contains("waiting for the disk of").then_some(())
    });
    server
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_server_waits_for_disks_that_are_all_mounted_late() {
    let disks = Disks::choose();
    let state = tempfile::tempdir().unwrap();
    let Some(mounts) = Mount::several(&disks, 3) else { return };
    let builder = || disks.server(&[1, 2, 3]).env("XDG_STATE_HOME", state.path().to_str().unwrap());
    let mut server = builder().start();
    let stored = Stored::on(&server);
    assert!(server.terminate().success());

    mounts.iter().for_each(Mount::detach);
    let mut server = spawn_waiting(builder());
    assert!((1..=3).all(|disk| fs::read_dir(disks.dir(disk)).unwrap().count() == 0));
    mounts.iter().for_each(Mount::attach);
    server.await_ready();
    stored.assert_kept(&server);
}

#[test]
#[ignore = "scenario"]
fn scenario_every_role_waits_for_its_one_disk_but_not_for_a_directory_that_was_deleted() {
    let disks = Disks::choose();
    let home = tempfile::tempdir().unwrap();
    let Some(mount) = Mount::new(&disks.dir(1)) else { return };
    let master = Server::builder().role(Role::Master).start();
    let dir = disks.dir(1).join("dulse");
    for role in [Role::Server, Role::Master, Role::Volume] {
        let builder = || {
            let builder = match role {
                Role::Volume => master.volume_server(),
                _ => Server::builder().role(role),
            };
            builder.dir(&dir).env("XDG_STATE_HOME", "").env("HOME", home.path().to_str().unwrap())
        };
        // From the second round on, this is a trial that starts over.
        drop(builder().start());
        mount.detach();
        let mut server = spawn_waiting(builder());
        assert!(!dir.exists());
        mount.attach();
        server.await_ready();
        drop(server);
        fs::remove_dir_all(&dir).unwrap();
    }

    mount.detach();
    let builder = Server::builder().dir(&dir).env("XDG_STATE_HOME", "");
    let mut server = spawn_waiting(builder.env("HOME", home.path().to_str().unwrap()));
    fs::create_dir(&dir).unwrap();
    fs::write(dir.join("replacement"), "").unwrap();
    server.await_ready();
}

#[test]
#[ignore = "scenario"]
fn scenario_an_added_directory_is_used_only_once_its_disk_is_mounted() {
    let disks = Disks::choose();
    let Some(_mounts) = Mount::several(&disks, 3) else { return };
    let mut server = disks.server(&[1]).start();
    assert!(server.terminate().success());
    assert_refused(disks.server(&[1, 2, 4]), "mount the disk");
    assert!(!disks.dir(2).join("dulse.json").exists());

    fs::create_dir(disks.dir(4)).unwrap();
    let server = disks.server(&[1, 2, 3, 4, 5]).start();
    let finding = await_finding(&server, "DISK_FAILED");
    assert!(finding.contains("disk4") && finding.contains("mount the disk"), "{finding}");
    assert_eq!(fs::read_dir(disks.dir(4)).unwrap().count(), 0);
    assert!(!disks.dir(5).exists());

    let _fourth = Mount::new(&disks.dir(4)).unwrap();
    fs::create_dir(disks.dir(5)).unwrap();
    disks.replace(5);
    await_whole(&server, 5);
    assert!(server.stderr().contains("cannot record the mount point"), "it has no usable home");
    drop(server);
}

#[test]
fn a_server_waits_for_a_disk_that_only_its_master_uses() {
    let disks = Disks::choose();
    let state = tempfile::tempdir().unwrap();
    let master = disks.dir(1).join("master");
    let Some(mount) = Mount::new(&master) else { return };
    let state = state.path().to_str().unwrap();
    let builder = || Server::builder().dir(disks.dir(1)).env("XDG_STATE_HOME", state);
    drop(builder().start());
    mount.detach();
    let mut server = spawn_waiting(builder());
    assert_eq!(fs::read_dir(&master).unwrap().count(), 0);
    mount.attach();
    server.await_ready();
}
