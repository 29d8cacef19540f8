//! Where a gateway's objects go on several servers, and reading them through the others.

use std::time::Duration;

use crate::{
    harness::{Server, eventually},
    http::get,
    masters::{Addresses, ready},
    needles::body,
    s3_client::Caller,
};

const LIMIT: Duration = Duration::from_secs(30);

/// Three servers with these flags, and a client of each.
pub fn three_gateways(flags: &[&str]) -> (Vec<Server>, Vec<Caller>) {
    let addresses = Addresses::choose();
    let servers = ready((0..3).map(|n| addresses.both(n, flags)).collect());
    let first = Caller::of(&servers[0]);
    let at =
        |server: &Server| Caller { host: server.s3_url().replace("http://", ""), ..first.clone() };
    let callers = servers.iter().map(at).collect();
    (servers, callers)
}

fn volumes(server: &Server) -> Vec<serde_json::Value> {
    let status = get(&format!("{}/status", server.volume_url())).json();
    status["Volumes"].as_array().cloned().unwrap_or_default()
}

/// The needles in a server's volumes.
fn needles(server: &Server) -> u64 {
    volumes(server).iter().map(|volume| volume["FileCount"].as_u64().unwrap()).sum()
}

#[test]
fn small_objects_stay_on_the_gateways_server_and_every_gateway_reads_them() {
    let (servers, callers) = three_gateways(&["--default-replication=000"]);
    for server in &servers {
        let address = server.volume_url().replace("http://", "");
        let path = format!("/vol/grow?collection=s3&count=1&dataNode={address}");
        eventually("a volume on each server", LIMIT, || {
            (get(&format!("{}{path}", server.master_url())).status == 200).then_some(())
        });
    }
    callers[0].put("/bucket", Vec::new());
    let key = |gateway: usize, n: usize| format!("/bucket/{gateway}-{n}");
    // Distinct counts, so that objects on the wrong server cannot cancel out.
    let counts = [3, 5, 9];
    for (gateway, count) in counts.into_iter().enumerate() {
        for n in 0..count {
            callers[gateway].put(&key(gateway, n), body((gateway * 10 + n) as u64, 1_000));
        }
    }
    assert_eq!(servers.iter().map(needles).collect::<Vec<_>>(), counts.map(|count| count as u64));
    for caller in &callers {
        for (gateway, count) in counts.into_iter().enumerate() {
            for n in 0..count {
                assert_eq!(
                    caller.get(&key(gateway, n)).body,
                    body((gateway * 10 + n) as u64, 1_000)
                );
            }
        }
    }
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_gateway_reads_from_another_replica_while_its_own_is_being_copied() {
    let flags = ["--default-replication=001", "--repair-delay=1s", "--repair-rate=1MB"];
    let (mut servers, callers) = three_gateways(&flags);
    callers[0].put("/bucket", Vec::new());
    // They share a volume, which takes seconds to copy.
    for n in 0..60 {
        callers[0].put(&format!("/bucket/{n}"), body(n, 60_000));
    }
    let find = |count| servers.iter().position(|server| needles(server) == count);
    let (holder, target) = eventually("two replicas", LIMIT, || find(60).zip(find(0)));
    let volume = volumes(&servers[holder]).into_iter().find(|volume| volume["FileCount"] == 60);
    let id = volume.unwrap()["Id"].clone();
    servers[holder].kill9();
    let copied = || volumes(&servers[target]).into_iter().find(|volume| volume["Id"] == id);
    eventually("the copy begins", LIMIT, copied);
    let mut reads = 0;
    eventually("the copy ends", LIMIT, || {
        let answer = callers[target].get("/bucket/59");
        assert!(answer.body == body(59, 60_000), "read {reads}: {}", answer.text());
        reads += 1;
        copied().filter(|volume| volume["FileCount"] == 60)
    });
    assert!(reads > 1, "the copy ended before a read");
}

#[test]
fn large_uploads_go_on_while_the_volumes_of_other_servers_fill() {
    let flags = ["--default-replication=000", "--volume-size-limit=2MB"];
    let ((servers, callers), data) = (three_gateways(&flags), body(1, 1 << 20));
    callers[0].put("/bucket", Vec::new());
    for n in 0..30 {
        callers[0].put(&format!("/bucket/{n}"), data.clone());
    }
    assert!(servers[1..].iter().map(needles).sum::<u64>() >= 2);
    assert!((0..30).all(|n| callers[0].get(&format!("/bucket/{n}")).body == data));
}
