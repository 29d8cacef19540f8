//! Exhausted resources and errors that repeat with every request neither close the ports nor flood
//! the log.

mod memory;
mod spools;

use std::{net::TcpStream, time::Duration};

use dulse_shared::clock::Clock;

use crate::{
    harness::Server,
    http::get,
    needles::{Needles, body, grow},
};

#[test]
fn connections_to_one_port_leave_descriptors_for_the_others() {
    let few = ["sh", "-c", "ulimit -n 150; exec \"$@\"", "sh"];
    let server = Server::builder().run_by(&few).start();
    let address = server.volume_url().trim_start_matches("http://").to_owned();
    let connections = (0..150).map(|_| TcpStream::connect(&address).unwrap());
    let connections: Vec<TcpStream> = connections.collect();
    let begin = Clock::System.boot();
    assert_eq!(get(&format!("{}/dir/assign", server.master_url())).status, 200);
    // Silent connections are closed after 75 s.
    assert!(Clock::System.since(begin) < Duration::from_secs(30));
    drop(connections);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_volume_at_rest_has_one_file_open() {
    let few = ["sh", "-c", "ulimit -n 150; exec \"$@\"", "sh"];
    let mut server = Server::builder().run_by(&few).start();
    grow(&server, 80);
    let mut needles = Needles::default();
    for seed in 0..3 {
        needles.put(&server, &body(seed, 1000));
        server.kill9();
        server.restart();
        needles.assert_kept(&server);
    }
}

#[test]
fn a_repeated_error_is_logged_once_a_minute() {
    let server = Server::builder().start();
    for _ in 0..20 {
        let answer = get(&format!("{}/dir/assign?replication=200", server.master_url()));
        assert_eq!(answer.status, 503, "{}", answer.text());
    }
    let said = server.stderr();
    assert_eq!(said.matches("replication 200 needs").count(), 1, "{said}");
}
