//! Three servers fill the disks that their masters share with their volumes, through both APIs.

use std::{fs, time::Duration};

use super::{
    ext4::Ext4,
    files::{Api, Files},
};
use crate::{
    harness::{Role, Server, eventually},
    health::{await_finding, await_healthy, health},
    masters::{Addresses, ready},
};

const DISK_BYTES: u64 = 32 << 20;
const FLAGS: [&str; 4] = [
    // Small, because each collection has a dozen writable volumes, and most must be full when the disks are.
    "--volume-size-limit=2MB",
    // Twice a volume, which a vacuum needs on a full disk, and some more for the master.
    "--min-free-space=6MB",
    "--s3-gc-grace=2s",
    // Files must survive a killed server as they are placed.
    "--repair-delay=10m",
];
/// A smaller file may still fit.
const SIZES: [usize; 3] = [128 << 10, 16 << 10, 1_000];
const FILL_LIMIT: Duration = Duration::from_secs(300);

fn reports_full(server: &Server) -> bool {
    let health = health(server);
    let findings = health["findings"].as_array().unwrap();
    health["verdict"] == "unavailable" && findings.iter().any(|finding| finding["code"] == "FULL")
}

/// Uploads until every master says that the cluster is full, and both APIs confirm it.
fn fill(servers: &[Server], files: &Files) {
    eventually("the cluster is full", FILL_LIMIT, || {
        let is_reported = servers.iter().all(reports_full);
        let counts_before = Api::BOTH.map(|api| files.count(api));
        for size_bytes in SIZES {
            while Api::BOTH.iter().filter_map(|api| files.upload(*api, size_bytes)).count() > 0 {}
        }
        (is_reported && Api::BOTH.map(|api| files.count(api)) == counts_before).then_some(())
    });
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_full_servers_say_so_survive_the_loss_of_one_and_take_uploads_after_deletes() {
    let scratch = tempfile::tempdir().unwrap();
    let dirs = [1, 2, 3].map(|number| scratch.path().join(format!("disk{number}")));
    let mounted = dirs.iter().map(|dir| Ext4::mount(dir, DISK_BYTES));
    let Some(_file_systems) = mounted.collect::<Option<Vec<_>>>() else { return };
    let addresses = Addresses::choose();
    let spawn = |n: usize| {
        let server = addresses.both_builder(n).dir(dirs[n].join("data"));
        FLAGS.iter().fold(server, |server, flag| server.flag(*flag)).spawn()
    };
    let mut servers = ready((0..3).map(spawn).collect());
    await_healthy(&servers[0]);
    let files = Files::on(&servers[0]);

    fill(&servers, &files);
    assert!(Api::BOTH.iter().all(|api| files.count(*api) > 10), "one API took all the space");
    eventually("every master tolerates a loss", FILL_LIMIT, || {
        let mut tolerances = servers.iter().map(|server| health(server)["tolerance"].clone());
        tolerances.all(|it| it["servers"] == 1 && it["masters"] == 1).then_some(())
    });
    servers[1].kill9();
    files.assert_kept();
    await_finding(&servers[0], "SERVER_GONE");
    servers[1].restart();

    for api in Api::BOTH {
        files.delete_every_second(api);
    }
    for api in Api::BOTH.repeat(8) {
        eventually("an upload", FILL_LIMIT, || files.upload(api, SIZES[0]));
    }
    files.assert_kept();
}

#[test]
fn a_member_that_cannot_start_on_a_full_disk_says_so() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path().join("disk");
    let Some(_file_system) = Ext4::mount(&dir, 8 << 20) else { return };
    fs::create_dir(dir.join("data")).unwrap();
    // A write that fails leaves the blocks that only smaller ones get.
    for (number, size_bytes) in [8 << 20].into_iter().chain([4_096; 1_000]).enumerate() {
        drop(fs::write(dir.join(format!("ballast-{number}")), vec![1; size_bytes]));
    }
    let addresses = Addresses::choose();
    let master = Server::builder().role(Role::Master).flag(format!("--peers={}", addresses.peers));
    let (port, cluster_port) = addresses.ports[0];
    let master = master.port("port", port).port("cluster-port", cluster_port);
    for member in [master, addresses.both_builder(0)] {
        let error = String::from_utf8(member.dir(dir.join("data")).run_to_exit().stderr).unwrap();
        assert!(error.contains("disk is full") && !error.contains("make it writable"), "{error}");
    }
}
