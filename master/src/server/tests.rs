//! A whole master on its own ports, tested over HTTP.

use std::time::Duration;

use dulse_master_core::{
    config::{MasterConfig, MasterOptions},
    testing::{foreign, heartbeat, report},
};
use dulse_shared::{
    clock::Clock,
    net::{
        heartbeat::{HeartbeatReply, HeartbeatRequest, ServerFacts},
        listening::Listening,
        metrics::Metrics,
        peer::PeerClient,
        routes::HEARTBEAT,
        tasks::Tasks,
    },
    wire::{Code, Condition, ForeignVolume, Heartbeat, HeartbeatAnswer, ProblemBody, VolumeReport},
};
use serde_json::Value;

use super::*;

struct Running {
    master: Master,
    tasks: Tasks,
    clock: Clock,
    peers: PeerClient,
}

fn config(dir: &std::path::Path) -> MasterConfig {
    MasterConfig {
        dir: dir.to_owned(),
        listening: Listening::default(),
        port: 0,
        cluster_port: 0,
        peers: Vec::new(),
        beside: None,
        volume_size_limit_bytes: Some(1 << 20),
        default_replication: "000".parse().unwrap(),
        repair_delay: Duration::from_secs(10),
        trusted_clients: Default::default(),
        options: MasterOptions::default(),
        max_needle_bytes: 1 << 20,
    }
}

impl Running {
    async fn start(dir: &std::path::Path) -> Self {
        let tasks = Tasks::new();
        let clock = Clock::manual(1);
        let metrics = Metrics::default();
        let master = Master::start(config(dir), clock.clone(), metrics, &tasks).await.unwrap();
        Self { master, tasks, clock, peers: PeerClient::new(None) }
    }

    async fn stop(self) {
        self.tasks.stop();
        assert!(self.tasks.drain(Duration::from_secs(10)).await, "a task did not end");
        self.master.stop().await;
        assert_eq!(self.tasks.failure(), None);
    }

    async fn fetch(&self, path: &str) -> Value {
        let address = self.master.public_address().to_string();
        self.peers.fetch_api(&address, path, Duration::from_secs(5)).await.unwrap()
    }

    async fn beat(&self, heartbeat: &Heartbeat) -> HeartbeatAnswer {
        let address = self.master.cluster_address().to_string();
        let limit = Duration::from_secs(5);
        let request = HeartbeatRequest { report: heartbeat.clone(), facts: ServerFacts::default() };
        let reply: HeartbeatReply =
            self.peers.post(&address, HEARTBEAT, &request, limit).await.unwrap();
        reply.unwrap().answer
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_master_founds_a_cluster_takes_heartbeats_and_remembers_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let running = Running::start(dir.path()).await;
    assert_eq!(running.fetch("/readyz").await["status"], "ready");
    let status = running.fetch("/cluster/status").await;
    assert_eq!(status["IsLeader"], true);
    assert_eq!(status["Leader"], running.master.public_address().to_string());
    let mut brought = heartbeat(1, vec![]);
    brought.foreign = vec![foreign(7, "000")];
    let response = running.beat(&brought).await;
    assert!(response.is_leader && response.configs.len() == 1);
    let cluster = response.cluster;
    let config = response.configs[0].clone();
    running.stop().await;

    let running = Running::start(dir.path()).await;
    assert_eq!(running.fetch("/dir/status").await["TopologyId"], cluster.to_string());
    let back = Heartbeat { cluster: Some(cluster), ..heartbeat(1, vec![report(7)]) };
    running.beat(&back).await;
    let lookup = running.fetch("/dir/lookup?volumeId=7").await;
    assert_eq!(lookup["locations"][0]["url"], back.url, "{config:?}");
    let page = running.fetch("/ui/status.json").await;
    assert_eq!(page["volumes"][0]["state"], "closed");
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_expired_volume_is_deleted_and_its_servers_are_notified() {
    let dir = tempfile::tempdir().unwrap();
    let running = Running::start(dir.path()).await;
    let mut brought = heartbeat(1, vec![]);
    let foreign = ForeignVolume { ttl: "1h".parse().unwrap(), ..foreign(7, "000") };
    brought.foreign = vec![foreign.clone()];
    running.beat(&brought).await;
    let expired = VolumeReport { ttl: foreign.ttl, condition: Condition::Expired, ..report(7) };
    let again = |seq| Heartbeat { seq, ..heartbeat(1, vec![expired.clone()]) };
    let mut response = running.beat(&again(2)).await;
    assert_eq!(response.wall_ns, running.clock.wall_ns());
    for seq in 3..200 {
        if !response.deleted.is_empty() {
            break;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
        response = running.beat(&again(seq)).await;
    }
    assert_eq!(response.deleted, [expired.id]);
    let page = running.fetch("/ui/status.json").await;
    assert_eq!(page["volumes"], serde_json::json!([]));
    assert_eq!(page["contradictions"], serde_json::json!([]), "the server is only behind");
    // Without its sidecar nobody knows whose it is.
    let nameless = Heartbeat { seq: 200, foreign: vec![foreign], ..heartbeat(1, vec![]) };
    let response = running.beat(&nameless).await;
    assert!(response.deleted.is_empty() && response.configs.is_empty());
    assert!(response.refused[0].reason.contains("was deleted"), "{:?}", response.refused);
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_gauges_show_that_a_server_has_stopped_sending_heartbeats() {
    let dir = tempfile::tempdir().unwrap();
    let running = Running::start(dir.path()).await;
    running.beat(&heartbeat(1, vec![])).await;
    let url = format!("http://{}/metrics", running.master.public_address());
    let says = |line: &'static str| {
        let url = url.clone();
        async move {
            for _ in 0..100 {
                let text = reqwest::get(&url).await.unwrap().text().await.unwrap();
                if text.lines().any(|l| l == line) {
                    return;
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            panic!("the metrics never said {line}");
        }
    };
    says("dulse_volume_servers_live 1").await;
    says("dulse_volume_slots_free 8").await;
    says("dulse_raft_is_leader 1").await;
    running.clock.advance(Duration::from_secs(3));
    says("dulse_volume_servers_live 0").await;
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cluster_port_is_not_on_the_public_one_and_errors_are_json() {
    let dir = tempfile::tempdir().unwrap();
    let running = Running::start(dir.path()).await;
    assert!(running.master.cluster_address().ip().is_loopback());
    let base = format!("http://{}", running.master.public_address());
    let http = reqwest::Client::new();
    let response = http.post(format!("{base}/raft/append")).body("{}").send().await.unwrap();
    assert_eq!(response.status(), 404);
    let response = http.get(format!("{base}/dir/lookup?volumeId=3")).send().await.unwrap();
    assert_eq!(response.status(), 404);
    assert_eq!(response.headers()["content-type"], "application/json");
    let problem: ProblemBody = response.json().await.unwrap();
    assert_eq!(problem.code, Code::VolumeNotFound);
    running.clock.advance(Duration::from_secs(10));
    let response = http.get(format!("{base}/dir/assign")).send().await.unwrap();
    assert_eq!(
        (response.status().as_u16(), response.headers()["retry-after"].to_str().unwrap()),
        (503, "1")
    );
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_or_port_in_use_is_named_with_the_remedy() {
    let dir = tempfile::tempdir().unwrap();
    let running = Running::start(dir.path()).await;
    let start = |config| async {
        let tasks = Tasks::new();
        let started = Master::start(config, Clock::manual(1), Metrics::default(), &tasks);
        match started.await {
            Ok(_) => panic!("it started"),
            Err(error) => error.to_string(),
        }
    };
    let error = start(config(dir.path())).await;
    assert!(error.contains("in use by another dulse master"), "{error}");
    let other = tempfile::tempdir().unwrap();
    let port = running.master.public_address().port();
    let error = start(MasterConfig { port, ..config(other.path()) }).await;
    assert!(
        error.contains(&format!("port {port} is already in use"))
            && error.contains("--master-port"),
        "{error}"
    );
    let listening = Listening { advertise: String::new(), ..Listening::default() };
    let error = start(MasterConfig { listening, ..config(other.path()) }).await;
    assert!(error.contains("--advertise"), "{error}");
    running.stop().await;
}
