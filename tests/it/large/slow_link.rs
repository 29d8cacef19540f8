//! Writes to a volume whose replicas are connected by a slow link, or by one that has stopped.

use std::{
    fs,
    io::{self, Read, Write},
    net::{Shutdown, TcpListener, TcpStream},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
        mpsc,
    },
    thread,
    time::Duration,
};

use dulse_shared::clock::Clock;
use reqwest::Method;
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::{
    copies::{cluster, wait_until_whole},
    harness::{Role, Server},
    http::send,
    needles::{Assigned, body, try_assign},
};

const LINK_BYTES_PER_SEC: usize = 3 << 20;
const LARGE_BYTES: usize = 2 << 20;

/// Two volume servers that replicate through throttling proxies.
struct SlowPair {
    _master: Server,
    _servers: Vec<Server>,
    first: Assigned,
    carried_bytes: Arc<AtomicUsize>,
}

impl SlowPair {
    fn start() -> Self {
        let (master, servers) = cluster(2);
        let first = try_assign(&master, "count=20").ok().unwrap();
        wait_until_whole(&master);
        let carried_bytes = Arc::<AtomicUsize>::default();
        for (from, to) in [(&servers[0], &servers[1]), (&servers[1], &servers[0])] {
            let proxy = start_proxy(to.volume_cluster_address(), carried_bytes.clone());
            introduce(from, to, &proxy);
        }
        Self { _master: master, _servers: servers, first, carried_bytes }
    }

    /// Uploads the `n`-th needle of the volume.
    fn put(&self, n: usize, len: usize) {
        let url = format!("{}_{}", self.first.url, n + 1);
        let answer = send(Method::PUT, &url, &[], body(n as u64, len));
        assert_eq!(answer.status, 201, "upload {n}: {}", answer.text());
    }

    fn assert_carried(&self, bytes: usize) {
        assert!(self.carried_bytes.load(Ordering::Relaxed) >= bytes, "the link was bypassed");
    }
}

/// Tells a server, as a master would, that another one has this cluster address.
fn introduce(server: &Server, other: &Server, address: &str) {
    let identity = fs::read(other.dir().join("dulse.json")).unwrap();
    let identity: Value = serde_json::from_slice(&identity).unwrap();
    let url = other.volume_url().replace("http://", "");
    let neighbour = json!({"server": identity["server"], "url": url, "cluster_url": address});
    let request = json!({"cluster": identity["cluster"], "servers": [neighbour], "volumes": []});
    let route = format!("http://{}/replica/configure", server.volume_cluster_address());
    let headers = [("content-type", "application/json"), crate::http::PEER];
    let answer = send(Method::POST, &route, &headers, request.to_string().into_bytes());
    assert_eq!(answer.status, 200, "{}", answer.text());
}

fn start_proxy(target: String, carried_bytes: Arc<AtomicUsize>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let Ok(server) = TcpStream::connect(&target) else { return };
            let back = (server.try_clone().unwrap(), client.try_clone().unwrap());
            for (from, to) in [(client, server), back] {
                let carried_bytes = carried_bytes.clone();
                thread::spawn(move || throttle(from, to, &carried_bytes));
            }
        }
    });
    address
}

fn throttle(mut from: TcpStream, mut to: TcpStream, carried_bytes: &AtomicUsize) -> io::Result<()> {
    let mut buffer = vec![0; 64 << 10];
    to.set_nodelay(true)?;
    let began = Clock::System.boot();
    let mut due = Duration::ZERO;
    loop {
        let read = from.read(&mut buffer)?;
        if read == 0 {
            return to.shutdown(Shutdown::Write);
        }
        // Catch up after a late wakeup on a busy machine, but only to a limit.
        let now = Clock::System.since(began);
        due = due.max(now.saturating_sub(Duration::from_millis(300)));
        due += Duration::from_secs(1) * read as u32 / LINK_BYTES_PER_SEC as u32;
        thread::sleep(due.saturating_sub(now));
        carried_bytes.fetch_add(read, Ordering::Relaxed);
        to.write_all(&buffer[..read])?;
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_a_small_write_waits_for_at_most_two_large_ones() {
    const LARGE_WRITES: usize = 8;
    let pair = SlowPair::start();
    let (done, completions) = mpsc::channel();
    thread::scope(|scope| {
        for n in 0..LARGE_WRITES {
            let pair = &pair;
            let done = done.clone();
            scope.spawn(move || {
                pair.put(n, LARGE_BYTES);
                done.send(()).unwrap();
            });
        }
        drop(done);
        completions.recv().unwrap();
        pair.put(LARGE_WRITES, 1 << 10);
        let waited_for = completions.try_iter().count();
        // One more may complete while the request or its response is on its way.
        assert!(waited_for <= 3, "it waited for {waited_for} large writes");
    });
    pair.assert_carried(LARGE_WRITES * LARGE_BYTES);
}

/// The link needs 8 s for the first upload, and 16 s for all.
#[test]
#[ignore = "exhaustive"]
fn exhaustive_writes_succeed_for_as_long_as_the_link_carries_data() {
    let sizes = [vec![12 * LARGE_BYTES], vec![LARGE_BYTES; 12]].concat();
    let pair = SlowPair::start();
    thread::scope(|scope| {
        for (n, len) in sizes.iter().enumerate() {
            let pair = &pair;
            scope.spawn(move || pair.put(n, *len));
        }
    });
    pair.assert_carried(sizes.iter().sum());
}

#[test]
#[ignore = "scenario"]
fn scenario_all_writes_end_when_a_replica_is_frozen() {
    // After the repair delay, the remaining replica would commit the writes alone.
    let master = Server::builder().role(Role::Master).flag("--repair-delay=10m").start();
    let servers = [(); 2].map(|()| master.volume_server().start());
    let first = try_assign(&master, "count=20&replication=001").ok().unwrap();
    wait_until_whole(&master);
    let follower = servers.iter().find(|server| !first.url.starts_with(&server.volume_url()));
    follower.unwrap().signal(Signal::STOP);
    thread::scope(|scope| {
        for (n, len) in
            [[1 << 10; 2], [LARGE_BYTES; 2], [LARGE_BYTES; 2]].concat().into_iter().enumerate()
        {
            let url = format!("{}_{}", first.url, n + 1);
            scope.spawn(move || {
                let answer = send(Method::PUT, &url, &[], body(1, len));
                let code = answer.json()["code"].clone();
                assert!(code == "write_unknown" || code == "volume_read_only", "{}", answer.text());
            });
        }
    });
}
