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

/// The needles in a server's volumes.
fn needles(server: &Server) -> u64 {
    let status = get(&format!("{}/status", server.volume_url())).json();
    let volumes = status["Volumes"].as_array().cloned().unwrap_or_default();
    volumes.iter().map(|volume| volume["FileCount"].as_u64().unwrap()).sum()
}

#[test]
fn small_objects_stay_on_the_gateways_server_and_every_gateway_reads_them() {
    let addresses = Addresses::choose();
    let servers =
        ready((0..3).map(|n| addresses.both(n, &["--default-replication=000"])).collect());
    let first = Caller::of(&servers[0]);
    let callers: Vec<Caller> = servers
        .iter()
        .map(|server| Caller { host: server.s3_url().replace("http://", ""), ..first.clone() })
        .collect();
    for server in &servers {
        let address = server.volume_url().replace("http://", "");
        let path = format!("/vol/grow?collection=s3&count=1&dataNode={address}");
        eventually("a volume on each server", LIMIT, || {
            (get(&format!("{}{path}", server.master_url())).status == 200).then_some(())
        });
    }
    first.put("/bucket", Vec::new());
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
