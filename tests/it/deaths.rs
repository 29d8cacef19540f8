//! How soon a master detects that a volume server has failed, and how requests are affected.

mod pauses;
mod stops;
pub(crate) mod uploads;

use std::time::Duration;

use rustix::process::Signal;

use crate::{
    harness::{Role, Server, eventually},
    http::get,
    needles::Needles,
};

/// Starts a master and a volume server with one needle. Also returns the needle's lookup URL.
fn cluster() -> (Server, Server, String) {
    let master = Server::builder().role(Role::Master).start();
    let volume = Server::builder().role(Role::Volume).master_of(&master).start();
    let fid = Needles::default().put(&master, b"hello").fid;
    let lookup = format!("{}/dir/lookup?volumeId={fid}", master.master_url());
    (master, volume, lookup)
}

/// Waits until lookups of the volume fail, and returns the cause that the master gives.
fn cause_of_loss(master: &Server, lookup: &str) -> String {
    eventually("the volume is out of use", Duration::from_secs(30), || {
        (get(lookup).status == 503).then_some(())
    });
    eventually("the master logs the loss", Duration::from_secs(30), || {
        Some(
            master.stderr().lines().rev().find_map(|line| line.split_once(" left: "))?.1.to_owned(),
        )
    })
}

fn is_back(lookup: &str) {
    eventually("it is back", Duration::from_secs(30), || (get(lookup).status == 200).then_some(()));
}

#[test]
fn a_killed_volume_server_is_detected_without_a_heartbeat_timeout() {
    let (master, mut volume, lookup) = cluster();
    volume.kill9();
    let cause = cause_of_loss(&master, &lookup);
    assert!(cause.starts_with("its process exited"), "{cause}");
    volume.restart();
    is_back(&lookup);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_hung_volume_server_is_detected_by_its_heartbeat_timeout() {
    let (master, volume, lookup) = cluster();
    volume.signal(Signal::STOP);
    let cause = cause_of_loss(&master, &lookup);
    assert!(cause.starts_with("its heartbeats timed out"), "{cause}");
    volume.signal(Signal::CONT);
    is_back(&lookup);
}
