//! How a cluster reaches a feature level, keeps it, and refuses servers that do not support it.

use std::{
    fs,
    io::{BufRead, BufReader, Read, Write},
    net::TcpStream,
    time::Duration,
};

use axum::{Json, Router, body::Body, http::Request, routing};
use dulse_catalog::protocol::{COMMIT_CALLS, ROWS_CALLS};
use dulse_shared::{
    clock::Clock,
    net::{
        feature_level::LEVELS,
        gateway::{ClusterPortClient, ServerPorts},
        listening::Listening,
        metrics::{Metrics, RequestMetrics},
        peer::PeerClient,
        port::Port,
        tasks::Tasks,
    },
    wire::FeatureLevel,
};
use reqwest::Method;
use serde_json::{Value, json};

use crate::{
    harness::{Role, Server, dulse, eventually, run},
    http::{Answer, attempt, get, runtime, send},
    masters::{Addresses, ready},
    needles::grow,
};

const LIMIT: Duration = Duration::from_secs(30);
const LOWEST: u32 = FeatureLevel::LOWEST.0;
const HIGHEST: u32 = FeatureLevel::HIGHEST.0;
const SOME_ID: &str = "00000000000000000000000000000007";

/// A cluster port on loopback that simulates a server of another version.
pub struct MockServer {
    address: String,
    tasks: Tasks,
}

impl MockServer {
    fn start(routes: Router) -> Self {
        Self::start_at(&Listening::default(), 0, routes)
    }

    /// A server whose release supports levels up to `level`.
    pub fn supporting(level: u32, at: &Listening, port: u16) -> Self {
        let levels = Json(json!({"active": level, "supported": level}));
        Self::start_at(at, port, Router::new().route(LEVELS.target(), routing::get(levels)))
    }

    fn start_at(at: &Listening, port: u16, routes: Router) -> Self {
        runtime().block_on(async {
            let port = Port::open_for_cluster(at, port, "mock").await.unwrap();
            let tasks = Tasks::new();
            let address = port.address.to_string();
            let metrics = RequestMetrics::register(&Metrics::default(), "mock");
            port.serve_cluster(routes, metrics, Clock::System, &tasks);
            Self { address, tasks }
        })
    }

    /// Reports to `master` as a volume server of the previous release.
    fn heartbeat(&self, master: &Server) -> Answer {
        let heartbeat = json!({
            "server": SOME_ID, "incarnation": 1, "cluster": null, "version": "0.1.0",
            "url": self.address, "public_url": self.address, "cluster_url": self.address,
            "data_center": "", "rack": "", "seq": Clock::System.wall_ns(), "since": 0, "dirs": [],
            "volumes": [], "gone": [], "foreign": [], "max_key": 0, "stopping": false,
        });
        let url = format!("http://{}/v2/heartbeat", master.master_cluster_address());
        send(
            Method::POST,
            &url,
            &[("content-type", "application/json"), ("dulse-feature-level", &LOWEST.to_string())],
            json!({"report": heartbeat, "facts": {}}).to_string().into(),
        )
    }
}

impl Drop for MockServer {
    fn drop(&mut self) {
        self.tasks.stop();
    }
}

/// A gateway's connection for the framed calls of one route.
struct CallConnection(BufReader<TcpStream>);

impl CallConnection {
    fn open(master: &Server, route: &str, level: u32) -> Self {
        let mut socket = TcpStream::connect(master.master_cluster_address()).unwrap();
        socket.set_read_timeout(Some(LIMIT)).unwrap();
        let request = format!(
            "GET {route} HTTP/1.1\r\nhost: 127.0.0.1\r\nconnection: upgrade\r\n\
             upgrade: dulse-calls/1\r\ndulse-feature-level: {level}\r\n\r\n"
        );
        socket.write_all(request.as_bytes()).unwrap();
        let mut reader = BufReader::new(socket);
        let lines = reader.by_ref().lines().map(Result::unwrap);
        let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        assert!(head[0].contains(" 101 "), "{head:?}");
        Self(reader)
    }

    /// Sends a call without a body, which changes nothing. Returns the error's frame as text.
    fn call(&mut self) -> String {
        // The length, the kind `Request`, and the call's id.
        self.0.get_mut().write_all(&[0, 0, 0, 2, 0, 1]).unwrap();
        let mut length = [0; 4];
        self.0.read_exact(&mut length).unwrap();
        let mut frame = vec![0; u32::from_be_bytes(length) as usize];
        self.0.read_exact(&mut frame).unwrap();
        String::from_utf8_lossy(&frame).into_owned()
    }
}

/// Runs a command, and returns its stdout on success or its stderr on failure.
fn command(master: &str, args: &[&str]) -> Result<String, String> {
    let output = run(dulse().args(args).env("DULSE_MASTER", master));
    let text = |bytes| String::from_utf8(bytes).unwrap();
    if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
}

fn finalize(master: &Server) -> Result<String, String> {
    command(&master.master_address(), &["cluster", "finalize-upgrade"])
}

fn level(master: &Server) -> Value {
    get(&format!("{}/cluster/health", master.master_url())).json()["feature_level"].clone()
}

/// Wipes the masters and recovers them from volume servers whose directories are at `levels`.
fn recover_from(servers: &mut [Server], levels: &[u32]) {
    grow(&servers[0], 1);
    let master = servers[0].master_address();
    let from: Vec<String> = servers.iter().map(Server::volume_address).collect();
    let urls: Vec<String> = servers.iter().map(Server::volume_url).collect();
    servers.iter_mut().for_each(|server| server.kill9());
    for (server, level) in servers.iter_mut().zip(levels) {
        let path = server.dir().join("dulse.json");
        let mut identity: Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
        identity["version"] = json!(level);
        fs::write(path, identity.to_string()).unwrap();
        if server.dir().join("master").exists() {
            fs::remove_dir_all(server.dir().join("master")).unwrap();
        }
        server.spawn();
    }
    for url in urls {
        eventually("a volume server", LIMIT, || attempt(Method::GET, &url, &[], vec![]).ok());
    }
    let recover = || command(&master, &["cluster", "recover", "--from", &from.join(",")]).ok();
    eventually("the recovery", LIMIT, recover);
    servers.iter_mut().for_each(|server| server.await_ready());
}

/// `dulse server` and `dulse volume`, which share a volume.
fn pair_at(levels: [u32; 2]) -> [Server; 2] {
    let server = Server::builder().flag("--default-replication=001").start();
    let volume = server.volume_server().start();
    let mut pair = [server, volume];
    recover_from(&mut pair, &levels);
    pair
}

#[test]
fn a_new_cluster_starts_at_the_highest_level_and_refuses_older_servers() {
    let server = Server::builder().role(Role::Master).start();
    assert!(finalize(&server).unwrap().contains(&format!("already at feature level {HIGHEST}")));
    let refusal = MockServer::start(Router::new()).heartbeat(&server).error(403, "forbidden");
    assert!(refusal.contains(&format!("supports only level {LOWEST}")), "{refusal}");
    // What an older master asks first in a recovery.
    let volume = server.volume_server().start();
    get(&format!("http://{}/admin/volumes", volume.volume_cluster_address()))
        .error(403, "forbidden");
}

#[test]
fn a_lone_server_raises_the_level_only_to_that_of_the_previous_release() {
    let mut alone = [Server::builder().start()];
    recover_from(&mut alone, &[1]);
    assert_eq!(level(&alone[0]), LOWEST);
    alone[0].terminate();
    alone[0].restart();
    assert!(command(&alone[0].master_address(), &["status"]).unwrap().contains("finalize-upgrade"));
    assert!(finalize(&alone[0]).unwrap().contains(&format!("from {LOWEST} to {HIGHEST}")));
    assert!(
        !command(&alone[0].master_address(), &["status"]).unwrap().contains("finalize-upgrade")
    );
}

#[test]
#[ignore = "scenario"]
fn scenario_recovery_keeps_the_highest_level_of_the_volume_servers() {
    assert_eq!(level(&pair_at([1, HIGHEST])[0]), HIGHEST);
}

#[test]
#[ignore = "scenario"]
fn scenario_finalizing_refuses_an_older_gateway_on_its_open_connections() {
    let [server, _volume] = pair_at([LOWEST; 2]);
    assert_eq!(level(&server), LOWEST);
    let mut connections = [ROWS_CALLS.path, COMMIT_CALLS.path]
        .map(|route| CallConnection::open(&server, route, LOWEST));
    for connection in &mut connections {
        let error = connection.call();
        assert!(error.contains("invalid message"), "{error}");
    }

    let output = eventually("the upgrade is finalized", LIMIT, || finalize(&server).ok());
    assert!(output.contains(&format!("from {LOWEST} to {HIGHEST}")), "{output}");
    for connection in &mut connections {
        let error = connection.call();
        assert!(error.contains(&format!("supports only level {LOWEST}")), "{error}");
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_finalizing_is_refused_while_a_server_is_unreachable_or_old() {
    let addresses = Addresses::choose();
    let mut servers = ready((0..3).map(|n| addresses.both(n, &[])).collect());
    assert_eq!(level(&servers[0]), HIGHEST);
    recover_from(&mut servers, &[LOWEST; 3]);
    let refused_for = |server: &Server, reason: &str| {
        finalize(server).unwrap_err().contains(reason).then_some(())
    };
    servers[2].terminate();
    let volume = servers[2].volume_url().replace("http://", "volume server ");
    for name in [format!("master {}", servers[2].master_address()), volume] {
        let reason = format!("{name} is unreachable");
        eventually(&reason, LIMIT, || refused_for(&servers[0], &reason));
    }
    servers[2].restart();
    let old = MockServer::supporting(LOWEST, &Listening::default(), 0);
    eventually("the old server is named", LIMIT, || {
        servers.iter().for_each(|master| assert_eq!(old.heartbeat(master).status, 200));
        let reason = format!("volume server {} is still at level {LOWEST}", old.address);
        refused_for(&servers[0], &reason)
    });
    assert_eq!(level(&servers[0]), LOWEST);
    let forget = || command(&addresses.peers, &["cluster", "forget", &old.address]).ok();
    eventually("the old server is forgotten", LIMIT, forget);
    finalize(&servers[0]).unwrap();
    servers.iter().for_each(|server| assert_eq!(level(server), HIGHEST));
}

#[test]
fn a_volume_server_refuses_a_level_above_its_own() {
    let answer = json!({
        "cluster": SOME_ID, "is_leader": true, "acknowledged": 0, "configs": [], "refused": [],
        "volume_size_limit_bytes": 1 << 30,
    });
    let reply = Json(json!({"Ok": {"answer": answer, "orders": {"feature_level": HIGHEST + 1}}}));
    let master = MockServer::start(Router::new().route("/v2/heartbeat", routing::post(reply)));
    let port = master.address.rsplit(':').next().unwrap();
    let flag = format!("--master={}.{port}", master.address);
    let output = Server::builder().role(Role::Volume).flag(flag).run_to_exit();
    let stderr = String::from_utf8_lossy(&output.stderr);
    let reason = format!("at feature level {}", HIGHEST + 1);
    assert!(!output.status.success() && stderr.contains(&reason), "{stderr}");
}

#[test]
fn a_gateway_never_takes_a_missing_route_for_a_missing_needle() {
    let other = MockServer::start(Router::new());
    let ports = ServerPorts { public: other.address.clone(), cluster: other.address.clone() };
    let request = Request::get("/3,01637037d6").body(Body::empty()).unwrap();
    let read = runtime()
        .block_on(ClusterPortClient::for_gateway(PeerClient::new(None)).send(&ports, request));
    assert!(read.unwrap_err().to_string().contains("the request with status 404"));
}
