//! Master discovery: one configured master reveals the others, and address changes are followed.

mod exchanged;

use std::{path::Path, sync::Arc, time::Duration};

use dulse_master::{Master, MasterConfig, MasterOptions};
use dulse_shared::{
    clock::Clock,
    id::ReplicaPlacement,
    net::{
        address::ServerAddress, cluster_identity::ClusterIdentity, cluster_secret::ClusterSecret,
        listening::Listening, metrics::Metrics, tasks::Tasks,
    },
};
use dulse_volume::{config::VolumeServerConfig, disk::MountGuard, server::VolumeServer};

use crate::{
    golden_expiring::volume_config,
    harness::{Role, Server, dulse, eventually, free_port, run},
    http::{get, runtime},
    needles::Needles,
};

const LIMIT: Duration = Duration::from_secs(30);

/// One of three masters, running in this process.
struct One {
    master: Master,
    tasks: Tasks,
}

async fn start_master(
    dir: &Path,
    host: &str,
    peers: &[ServerAddress],
    identity: &ClusterIdentity,
) -> One {
    let tasks = Tasks::new();
    let config = MasterConfig {
        dir: dir.join(host),
        listening: Listening {
            bind: host.to_owned(),
            advertise: host.to_owned(),
            identity: Some(identity.clone()),
            ..Listening::default()
        },
        port: peers[0].port,
        cluster_port: peers[0].cluster_port,
        peers: peers.to_vec(),
        beside: None,
        volume_size_limit_bytes: None,
        default_replication: ReplicaPlacement::default(),
        repair_delay: Duration::from_secs(10),
        trusted_clients: Default::default(),
        options: MasterOptions::default(),
        max_needle_bytes: 1 << 20,
    };
    let master = Master::start(config, Clock::System, Metrics::default(), &tasks).await.unwrap();
    One { master, tasks }
}

impl One {
    async fn stop(self) {
        self.tasks.stop();
        assert!(self.tasks.drain(LIMIT).await);
        self.master.stop().await;
    }

    /// Whether this master reports the volume server as alive.
    fn hears(&self) -> bool {
        let health = get(&format!("http://{}/cluster/health", self.master.public_address())).json();
        health["servers"].as_array().unwrap().iter().any(|server| server["state"] == "alive")
    }
}

#[test]
#[cfg_attr(target_os = "macos", ignore = "needs 127.0.0.2")]
fn a_volume_server_that_is_told_of_one_master_reports_to_all_and_follows_them_by_mutual_tls() {
    let dir = tempfile::tempdir().unwrap();
    let identity = ClusterIdentity::new(&ClusterSecret::generate().unwrap()).unwrap();
    let port = free_port();
    let cluster_port = free_port();
    let hosts = ["127.0.0.1", "127.0.0.2", "127.0.0.3"];
    let at = |host: &str| ServerAddress { host: host.to_owned(), port, cluster_port };
    let peers = hosts.map(at);
    let runtime = runtime();
    let start = |host: &str| runtime.block_on(start_master(dir.path(), host, &peers, &identity));
    let [first, second, third] = hosts.map(start);
    runtime.block_on(first.master.ready());

    let tasks = Tasks::new();
    let config = VolumeServerConfig {
        listening: Listening { identity: Some(identity.clone()), ..Listening::default() },
        masters: vec![at("localhost")],
        ..volume_config(&dir.path().join("volumes"), &first.master)
    };
    let volume = VolumeServer::start(
        Arc::new(MountGuard::default()),
        config,
        Clock::System,
        Metrics::default(),
        &tasks,
    );
    let volume = runtime.block_on(volume).unwrap();
    let all = [&first, &second, &third];
    eventually("all hear it", LIMIT, || all.iter().all(|one| one.hears()).then_some(()));
    runtime.block_on(volume.ready());

    // One of them is started elsewhere, with its directory.
    runtime.block_on(third.stop());
    std::fs::rename(dir.path().join(hosts[2]), dir.path().join("127.0.0.4")).unwrap();
    let moved = [hosts[0], hosts[1], "127.0.0.4"];
    let peers = moved.map(at);
    let third = runtime.block_on(start_master(dir.path(), moved[2], &peers, &identity));
    eventually("the one that moved hears it", LIMIT, || third.hears().then_some(()));
    assert_eq!(tasks.failure(), None);

    runtime.block_on(async {
        tasks.stop();
        assert!(tasks.drain(LIMIT).await);
        volume.stop().await;
        for master in [first, second, third] {
            master.stop().await;
        }
    });
}

#[test]
fn localhost_is_one_master_whatever_it_resolves_to() {
    let master = Server::builder().role(Role::Master).start();
    let named = master.master_address().replace("127.0.0.1", "localhost");
    let both = format!("{named},{}", master.master_address());
    let mut volume = Server::builder().role(Role::Volume).flag(format!("--master={both}")).start();
    let mut needles = Needles::default();
    needles.put(&master, b"by name");
    needles.assert_kept(&master);
    let status = run(dulse().args(["status", "--verbose", "--master", &both]));
    assert!(status.status.success(), "{}", String::from_utf8_lossy(&status.stderr));
    let text = String::from_utf8(status.stdout).unwrap();
    let rows = text.lines().filter(|row| row.starts_with(&master.master_address()));
    assert_eq!(rows.count(), 1, "{text}");
    assert!(!volume.stderr().contains("heartbeat to master"), "{}", volume.stderr());
    assert!(volume.terminate().success());
}

#[test]
fn cluster_wait_succeeds_although_the_first_master_never_responds() {
    let master = Server::builder().role(Role::Master).start();
    let _volume = master.volume_server().start();
    // Nothing answers there, not even that nobody listens.
    let off = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let both = format!("{},{}", off.local_addr().unwrap(), master.master_address());
    let waited = run(dulse().args(["cluster", "wait", "--servers", "1", "--master", &both]));
    assert!(waited.status.success(), "{}", String::from_utf8_lossy(&waited.stderr));
}
