//! Deleted files outlast the servers that saved them, or the undelete says that they are gone.

use super::VACUUM;
use crate::{
    capacity::{mount_point, on_small_disk},
    harness::{Role, Server, eventually},
    needles::body,
    site::{LIMIT, Site},
};

fn master(replication: &str) -> Server {
    let replication = format!("--default-replication={replication}");
    Server::builder().role(Role::Master).flag(replication).flag("--repair-delay=1s").start()
}

fn delete_and_vacuum(site: &Site, content: &[u8]) -> String {
    let fid = site.store("", "", content);
    site.delete(&fid);
    site.expect(0, VACUUM);
    fid
}

/// Drains a server and stops it. Returns what the drain has printed.
fn remove(site: &Site, server: &mut Server) -> String {
    let printed = site.expect(0, &format!("cluster drain {}", server.volume_address()));
    server.kill9();
    printed
}

#[test]
#[ignore = "scenario"]
fn scenario_deleted_files_outlast_the_drain_of_every_server_that_saved_them() {
    for (replication, copies) in [("000", 1), ("001", 2)] {
        let master = master(replication);
        let mut leaving = Vec::from_iter((0..copies).map(|_| master.volume_server().start()));
        let fid = delete_and_vacuum(&Site::of(&master, &leaving[0]), b"photo");
        let staying = Vec::from_iter((0..copies).map(|_| master.volume_server().start()));
        let site = Site::of(&master, &staying[0]);
        for server in &mut leaving {
            assert!(remove(&site, server).contains("can be shut down\n"));
        }
        assert!(site.expect(0, "undelete --since=1h").contains("1 restored"));
        assert_eq!(site.read(&fid).unwrap(), b"photo");
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_an_undelete_knows_that_the_saved_files_of_forgotten_servers_are_gone() {
    let master = master("001");
    let mut lost = [(); 2].map(|()| master.volume_server().start());
    delete_and_vacuum(&Site::of(&master, &lost[0]), b"photo");
    let staying = [(); 2].map(|()| master.volume_server().start());
    let site = Site::of(&master, &staying[0]);
    let succeeds = |words: &[&str]| {
        eventually(words[0], LIMIT, || site.command(words).status.success().then_some(()))
    };
    for server in &mut lost {
        succeeds(&["undelete", "--since=1h", "--dry-run"]);
        server.kill9();
        succeeds(&["cluster", "forget", &server.volume_address()]);
        succeeds(&["cluster", "wait", "--healthy"]);
    }
    assert!(site.expect(1, "undelete --since=1h").contains("has not kept all files"));
}

#[test]
#[ignore = "scenario"]
fn scenario_a_drain_names_the_saved_files_that_do_not_fit() {
    let Some(mount_point) = mount_point() else { return };
    let master = master("000");
    let mut leaving = master.volume_server().start();
    delete_and_vacuum(&Site::of(&master, &leaving), &body(1, 61 << 20));
    let staying =
        on_small_disk(master.volume_server().flag("--min-free-space=4MB"), &mount_point, 64)
            .start();
    let site = Site::of(&master, &staying);
    assert!(remove(&site, &mut leaving).contains("no other server had space"));
    assert!(site.expect(1, "undelete --since=1h").contains("has not kept all files"));
}
