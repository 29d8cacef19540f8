//! A running cluster is copied, everything is lost, and the copy is served.

mod acceptance;
mod catalog_increments;
pub mod commands;
mod crashes;
mod damage_notes;
pub mod destinations;
mod dialect;
mod fid_restore;
mod formats;
mod generations;
mod history;
mod increments;
mod interruption;
mod lost_masters;
mod lost_volume;
mod mirror;
mod model;
mod off_site;
mod partial;
mod promotion;
mod repeated_rebuilds;
mod restore;
mod s3_state;
mod salvage;
mod serving;
mod stalled;
mod traced_disk;
mod verification;
mod worn_source;

use std::{path::Path, process::Output};

use reqwest::Method;

use crate::{
    copies::cluster,
    harness::{Server, dulse, run},
    http::send,
    needles::{Needles, body, grow},
    scrubs::damage,
    under_load::Load,
};

fn back_up_to(server: &Server, dir: &Path) -> Output {
    let mut command = dulse();
    command.args(["backup", "create"]).arg(dir);
    run(command.env("DULSE_MASTER", server.master_address()))
}

fn volume_of(fid: &str) -> &str {
    fid.split(',').next().unwrap()
}

/// Stores needles until one of them is in the volume.
fn change(volume: &str, needles: &mut Needles, server: &Server) {
    while volume_of(&needles.put(server, b"one more").fid) != volume {}
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_backup_serves_its_files_after_all_servers_are_lost() {
    let (mut master, mut servers) = cluster(2);
    let mut needles = Needles::default();
    grow(&master, 2);
    let fids: Vec<String> = (0..60).map(|n| needles.put(&master, &body(n, 1100)).fid).collect();
    let place = tempfile::tempdir().unwrap();
    let back_up = || {
        let done = back_up_to(&master, place.path());
        assert!(done.status.success(), "{done:?}");
        String::from_utf8(done.stdout).unwrap()
    };
    let load = Load::start(&master.master_address());
    back_up();
    load.stop();
    let other = fids.iter().position(|fid| volume_of(fid) != volume_of(&fids[0])).unwrap();
    for (server, n) in servers.iter().zip([0, other]) {
        // The other server has a sound copy.
        damage(server, &body(n as u64, 1100));
        change(volume_of(&fids[n]), &mut needles, &master);
    }
    assert!(!back_up().contains(" 0 of them copied"));
    std::fs::File::create(place.path().join(format!("{}.dat", volume_of(&fids[0])))).unwrap();
    assert!(back_up().contains(" 1 of them copied"), "a copy that was cut off is made again");
    let again = back_up();
    assert!(again.contains(" 0 of them copied"), "{again}");

    let others = Server::builder().start();
    for (dir, from) in [(place.path(), &others), (others.dir(), &master)] {
        let refused = back_up_to(from, dir);
        assert!(!refused.status.success(), "nobody's files are written over: {refused:?}");
    }

    master.kill9();
    servers.iter_mut().for_each(|server| server.kill9());
    let restored = Server::builder().dir(place.path()).flag("--default-replication=000").start();
    needles.assert_kept(&restored);
    needles.put(&restored, b"and it goes on");
    needles.assert_kept(&restored);
}

#[test]
#[ignore = "scenario"]
fn scenario_an_intact_backup_copy_is_not_replaced_by_a_corrupt_one() {
    let server = Server::builder().start();
    let mut needles = Needles::default();
    let data = body(1, 5000);
    let rotten = needles.put(&server, &data);
    let volume = volume_of(&rotten.fid);
    let older = tempfile::tempdir().unwrap();
    let new = tempfile::tempdir().unwrap();
    assert!(back_up_to(&server, older.path()).status.success());
    damage(&server, &data);
    change(volume, &mut needles, &server);
    assert!(back_up_to(&server, older.path()).status.success(), "only new records are read");
    let newer = body(2, 5000);
    assert_eq!(send(Method::PUT, &rotten.url, &[], newer.clone()).status, 201);
    damage(&server, &newer);
    for (dir, has_first_version) in [(&older, true), (&new, false)] {
        let done = back_up_to(&server, dir.path());
        let words = String::from_utf8(done.stderr).unwrap();
        assert_eq!(done.status.code(), Some(1), "{words}");
        assert!(
            words.contains(&format!("volume {volume} ")) && words.contains(&rotten.fid),
            "{words}"
        );
        let copy = std::fs::read(dir.path().join(format!("{volume}.dat"))).unwrap();
        let is_sound = copy.windows(data.len()).any(|window| window == data);
        assert_eq!(is_sound, has_first_version);
    }
    assert_eq!(send(Method::PUT, &rotten.url, &[], data).status, 201);
    for dir in [older, new] {
        std::fs::create_dir(dir.path().join(".dulse-part-volume")).unwrap();
        let done = back_up_to(&server, dir.path());
        assert!(done.status.success(), "{done:?}");
        assert!(!dir.path().join(".dulse-part-volume").exists());
    }
}
