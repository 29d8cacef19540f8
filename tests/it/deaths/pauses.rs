//! Processes that were suspended together, as in a laptop's sleep, do not declare each other dead.

use std::{thread::sleep, time::Duration};

use rustix::process::Signal;

use crate::{
    harness::{Role, Server},
    http::get,
    masters::{Addresses, ready, submit},
};

/// Longer than the heartbeat timeout.
const PAUSE: Duration = Duration::from_secs(3);

/// Pauses the servers, then resumes them in order, so that the first runs briefly without the
/// others.
fn suspend(servers: &[&Server]) {
    servers.iter().for_each(|server| server.signal(Signal::STOP));
    sleep(PAUSE);
    for server in servers {
        server.signal(Signal::CONT);
        sleep(Duration::from_millis(50));
    }
}

#[track_caller]
fn assert_nobody_left(master: &Server) {
    let events = get(&format!("{}/cluster/events", master.master_url())).text();
    assert!(events.contains("\"joined\"") && !events.contains("\"left\""), "{events}");
}

#[test]
#[ignore = "scenario"]
fn scenario_a_single_server_takes_uploads_as_soon_as_it_resumes() {
    let server = Server::builder().start();
    submit(&server.master_url(), "before");
    server.signal(Signal::STOP);
    sleep(PAUSE);
    server.signal(Signal::CONT);
    submit(&server.master_url(), "after");
    assert_nobody_left(&server);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_master_that_resumes_before_its_volume_server_waits_for_it() {
    let master = Server::builder().role(Role::Master).start();
    let volume = master.volume_server().start();
    submit(&master.master_url(), "before");
    suspend(&[&master, &volume]);
    submit(&master.master_url(), "after");
    assert_nobody_left(&master);
}

#[test]
#[ignore = "scenario"]
fn scenario_three_servers_that_were_suspended_together_take_uploads_at_once() {
    let addresses = Addresses::choose();
    let flags = ["--default-replication=002"];
    let servers = ready((0..3).map(|n| addresses.both(n, &flags)).collect());
    crate::health::await_healthy(&servers[0]);
    submit(&addresses.url(0), "before");
    suspend(&servers.iter().collect::<Vec<_>>());
    for server in &servers {
        submit(&server.master_url(), "after");
    }
    servers.iter().for_each(assert_nobody_left);
}
