//! A master whose disk is full goes on answering what needs no write.

use std::time::Duration;

use rustix::process::{Pid, Resource, getrlimit, prlimit};

use crate::{
    harness::{Role, Server, eventually},
    http::get,
    needles::{Needles, try_assign},
};

const SOON: Duration = Duration::from_secs(20);

/// Lets the process write so far into files and no further, as if the disk were full.
fn limit_files(server: &Server, bytes: Option<u64>) {
    let pid = Pid::from_raw(i32::try_from(server.pid()).unwrap());
    let limit = rustix::process::Rlimit { current: bytes, ..getrlimit(Resource::Fsize) };
    prlimit(pid, Resource::Fsize, limit).unwrap();
}

#[test]
fn a_master_whose_disk_is_full_answers_lookups_and_says_why_it_assigns_nothing() {
    // A process that does not ignore the signal is killed by such a write, which a full disk never does.
    let mut master = Server::builder()
        .role(Role::Master)
        .run_by(&["sh", "-c", "trap '' XFSZ; exec \"$@\"", "sh"])
        .start();
    let volume = master.volume_server().start();
    let mut needles = Needles::default();
    let fid = needles.put(&master, b"kept").fid;
    limit_files(&master, Some(16 << 10));
    let mut collections = 0..;
    let refused = eventually("something has to be written", SOON, || {
        let collection = format!("collection=c{}", collections.next()?);
        try_assign(&master, &collection)
            .err()
            .filter(|answer| answer.text().contains("disk is full"))
    });
    refused.error(503, "no_leader");
    let id = fid.split_once(',').unwrap().0;
    let lookup = get(&format!("{}/dir/lookup?volumeId={id}", master.master_url()));
    assert_eq!(lookup.status, 200, "{}", lookup.text());
    needles.assert_kept(&master);
    let health = get(&format!("{}/cluster/health", master.master_url())).json();
    assert_eq!(health["verdict"], "unavailable");
    assert!(health["findings"][0]["sentence"].as_str().unwrap().contains("restart it"));

    limit_files(&master, None);
    assert!(master.terminate().success());
    master.restart();
    eventually("an assign", SOON, || try_assign(&master, "").ok());
    needles.put(&master, b"and more");
    needles.assert_kept(&master);
    drop(volume);
}
