//! Uploads continue while a server is frozen. It stays frozen until they are done, so none can have
//! waited for it.

use std::{thread, time::Duration};

use reqwest::Method;
use rustix::process::Signal;

use crate::{
    harness::{Role, Server, eventually},
    http::{get, get_by_way_of, send},
    masters::{Addresses, ready},
    needles::body,
    s3_locality::standalone_gateway,
};

const LIMIT: Duration = Duration::from_secs(60);
/// The size of an upload that the master buffers, and of one that it spools.
pub(crate) const SIZES: [usize; 2] = [2_000, 3 << 20];

fn address_of(server: &Server) -> String {
    server.volume_url().replace("http://", "")
}

/// Creates a volume with this primary.
pub(crate) fn grow(master: &Server, collection: &str, primary: &Server) {
    let query = format!("count=1&collection={collection}&dataNode={}", address_of(primary));
    let url = format!("{}/vol/grow?{query}", master.master_url());
    eventually("a volume", LIMIT, || (get(&url).status == 200).then_some(()));
}

/// Sends `count` concurrent uploads of each size, and reads them back.
pub(crate) fn submit_and_read(master_url: &str, count: u64) {
    thread::scope(|scope| {
        for (seed, size) in (0..count).flat_map(|seed| SIZES.map(|size| (seed, size))) {
            scope.spawn(move || {
                let data = body(seed, size);
                let headers = [("content-type", "image/png")];
                let url = format!("{master_url}/submit");
                // An election on a busy machine can outlast the master's wait for it.
                let response = eventually("a leader", LIMIT, || {
                    Some(send(Method::POST, &url, &headers, data.clone()))
                        .filter(|response| response.json()["code"] != "no_leader")
                });
                assert_eq!(response.status, 201, "{size} bytes: {}", response.text());
                let fid = response.json()["fid"].as_str().unwrap().to_owned();
                let read = get_by_way_of(master_url, &fid);
                assert_eq!(read.status, 200, "{fid}: {}", read.text());
                assert!(read.body == data, "{fid}");
            });
        }
    });
}

/// The layout's only volume is on the frozen server, so every upload goes there first.
fn upload_beside_frozen_member(frozen: usize) {
    let master = Server::builder().role(Role::Master).flag("--default-replication=001").start();
    let members = [(); 2].map(|()| master.volume_server().start());
    grow(&master, "", &members[0]);
    let _spare = master.volume_server().start();
    members[frozen].signal(Signal::STOP);
    submit_and_read(&master.master_url(), 1);
}

#[test]
fn an_upload_to_a_frozen_primary_goes_to_another_volume() {
    upload_beside_frozen_member(0);
}

#[test]
#[ignore = "scenario"]
fn scenario_an_upload_that_waits_for_a_frozen_secondary_goes_to_another_volume() {
    upload_beside_frozen_member(1);
}

#[test]
#[ignore = "scenario"]
fn scenario_uploads_go_on_while_the_leader_and_its_volume_server_are_frozen() {
    let addresses = Addresses::choose();
    let servers =
        ready((0..3).map(|n| addresses.both(n, &["--raft-election-timeout=1s"])).collect());
    for server in &servers {
        grow(server, "", server);
    }
    let leader = addresses.leader(&[0, 1, 2]);
    servers[leader].signal(Signal::STOP);
    submit_and_read(&addresses.url((leader + 1) % 3), 3);
}

/// The election takes as long as on busy disks. It outlasts the leases, and the wait of a master
/// whose peers are down or have full disks.
#[test]
#[ignore = "scenario"]
fn scenario_requests_wait_for_a_slow_election() {
    let addresses = Addresses::choose();
    let servers =
        ready((0..3).map(|n| addresses.both(n, &["--raft-election-timeout=8s"])).collect());
    let leader = addresses.leader(&[0, 1, 2]);
    let follower = (leader + 1) % 3;
    let url = format!("{}/submit?dataNode={}", addresses.url(leader), address_of(&servers[leader]));
    let stored = eventually("an upload", LIMIT, || {
        Some(send(Method::POST, &url, &[("content-type", "text/plain")], b"data".into()))
            .filter(|response| response.status == 201)
    });
    let fid = stored.json()["fid"].as_str().unwrap().to_owned();
    servers[leader].signal(Signal::KILL);
    let assign_url = format!("{}/dir/assign", addresses.url(follower));
    thread::scope(|scope| {
        let assign = scope.spawn(|| get(&assign_url));
        while !assign.is_finished() {
            for other in [follower, (leader + 2) % 3] {
                let read = get(&format!("{}/{fid}", servers[other].volume_url()));
                assert_eq!(read.status, 200, "{}", read.text());
            }
        }
        let assigned = assign.join().unwrap();
        assert_eq!(assigned.status, 200, "{}", assigned.text());
    });
}

#[test]
#[ignore = "scenario"]
fn scenario_a_separate_gateway_leaves_its_frozen_volume_server() {
    let master = Server::builder().role(Role::Master).start();
    let first = master.volume_server().start();
    let (_gateway, caller) = standalone_gateway(&master);
    caller.put("/photos", Vec::new());
    caller.put("/photos/before", body(1, 2_000));
    let _second = master.volume_server().start();
    first.signal(Signal::STOP);
    caller.put("/photos/during", body(2, 2_000));
    assert!(caller.get("/photos/during").body == body(2, 2_000));
}
