//! The HTTP transports of a gateway whose masters and volume servers are in other processes.

use std::{sync::Arc, time::Duration};

use axum::{
    body::Body,
    response::{IntoResponse, Response},
};
use dulse_catalog::Catalog;
use dulse_client::{Client, ClusterHealth};
use dulse_s3::{GatewayConfig, HttpTransport};
use dulse_shared::{
    net::{
        address::{ServerAddress, master_address},
        gateway::{ClusterPortClient, ServerPorts},
        tasks::Tasks,
    },
    process::{Exit, one_line},
    wire::{Code, Problem, status::GATEWAY_MASTER_SILENCE_MS},
};
use futures_util::future::BoxFuture;
use http::Request;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::primaries::Primaries;
use crate::s3_catalog::S3Catalog;

/// The interval between refreshes of the list of servers.
const POLL_INTERVAL: Duration = Duration::from_secs(10);
/// The shorter refresh interval, used while there is no master or no volume server, and while a
/// response is overdue.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// How often a request without a response checks whether its server was declared dead.
const OVERDUE_INTERVAL: Duration = Duration::from_millis(250);

/// A pool of servers that can each serve or forward any request. A volume's primary is tried first
/// if it is known. Otherwise the first server is used until it is unreachable.
struct ServerPool {
    http: ClusterPortClient,
    addresses: Mutex<Vec<ServerPorts>>,
    /// The cluster ports of the servers that were dead at the last refresh.
    dead: Mutex<Vec<String>>,
    /// Notified when a response is overdue, to trigger an early refresh of the list of servers.
    overdue: Notify,
    /// The cache of volume primaries. Only a pool of volume servers has one.
    primaries: Option<Arc<Primaries>>,
}

impl ServerPool {
    fn new(http: ClusterPortClient, addresses: Vec<ServerPorts>) -> Self {
        let addresses = Mutex::new(addresses);
        Self { http, addresses, dead: Mutex::default(), overdue: Notify::new(), primaries: None }
    }

    /// The servers in the order in which they are tried for `path`.
    fn route(&self, path: &str) -> Vec<ServerPorts> {
        let mut addresses = self.addresses.lock().clone();
        if let Some(primary) = self.primaries.as_ref().and_then(|known| known.find(path))
            && let Some(position) = addresses.iter().position(|it| it.cluster == primary)
        {
            addresses[..=position].rotate_right(1);
        }
        addresses
    }

    /// Sends a request to one server, and cancels it if the masters declare that server dead.
    async fn send(&self, server: &ServerPorts, request: Request<Body>) -> Result<Response, String> {
        tokio::select! {
            response = self.http.send(server, request) => response.map_err(|error| one_line(&error)),
            () = self.await_death(server) => {
                Err(format!("{} became unreachable during the request: try again", server.public))
            }
        }
    }

    async fn await_death(&self, server: &ServerPorts) {
        loop {
            tokio::time::sleep(OVERDUE_INTERVAL).await;
            if self.dead.lock().contains(&server.cluster) {
                return;
            }
            self.overdue.notify_one();
        }
    }
}

impl HttpTransport for ServerPool {
    fn ask(&self, request: Request<Body>) -> BoxFuture<'_, Response> {
        Box::pin(async {
            let (parts, body) = request.into_parts();
            let addresses = self.route(parts.uri.path());
            // A streamed body cannot be sent twice.
            let attempts = if parts.method.is_safe() { addresses.len() } else { 1 };
            let mut body = Some(body);
            let mut last = None;
            for address in addresses.into_iter().take(attempts) {
                let body = body.take().unwrap_or_default();
                let request = Request::from_parts(parts.clone(), body);
                match self.send(&address, request).await {
                    Ok(response) => return response,
                    Err(error) => last = Some(error),
                }
                if let Some(known) = &self.primaries {
                    known.suspend(&address.cluster);
                }
                let mut addresses = self.addresses.lock();
                if addresses.first() == Some(&address) {
                    addresses.rotate_left(1);
                }
            }
            let text = last.unwrap_or_else(|| {
                "the S3 gateway cannot forward the request: no volume server is available; see \
                 `dulse status`"
                    .to_owned()
            });
            Problem::new(Code::VolumeUnavailable, text).into_response()
        })
    }
}

/// Connects to a cluster. `masters` are the values of `--master`, and `http` is for public ports.
/// With `tasks`, servers that join later are found too.
pub async fn cluster(
    client: Client,
    masters: Vec<String>,
    tasks: Option<&Tasks>,
) -> Result<GatewayConfig, Exit> {
    let health = client.health().await.map_err(|error| Exit::Failed(one_line(&error)))?;
    Ok(connect(client, masters, &health, tasks))
}

fn connect(
    client: Client,
    masters: Vec<String>,
    health: &ClusterHealth,
    tasks: Option<&Tasks>,
) -> GatewayConfig {
    let http = ClusterPortClient::for_gateway(client.peers().clone());
    let master = Arc::new(ServerPool::new(http.clone(), master_ports(&masters, health)));
    let masters_pool = master.clone();
    let first_master = move || Some(masters_pool.addresses.lock().first()?.cluster.clone());
    let primaries =
        tasks.map(|tasks| Primaries::new(client.peers().clone(), first_master, tasks.clone()));
    let volumes = Arc::new(ServerPool { primaries, ..ServerPool::new(http, volume_ports(health)) });
    let catalog = Arc::new(S3Catalog::from(client.clone()));
    if let Some(tasks) = tasks {
        let refresh =
            refresh_servers(client, masters, master.clone(), volumes.clone(), tasks.clone());
        tasks.spawn("server discovery", refresh);
    }
    GatewayConfig::new(catalog, master, volumes)
}

/// Returns a client for the catalog of these remote masters, and the transport for assigning fids
/// through them.
pub fn remote_masters(
    client: Client,
    masters: &[ServerAddress],
) -> (Arc<dyn Catalog>, Arc<dyn HttpTransport>) {
    let http = ClusterPortClient::for_gateway(client.peers().clone());
    let ports = |at: &ServerAddress| ServerPorts { public: at.public(), cluster: at.cluster() };
    let pool = ServerPool::new(http, masters.iter().map(ports).collect());
    (Arc::new(S3Catalog::from(client)), Arc::new(pool))
}

/// Like [`cluster`], for a gateway that may start before the masters do.
pub async fn wait_for_cluster(
    client: Client,
    masters: Vec<String>,
    tasks: &Tasks,
) -> GatewayConfig {
    loop {
        match client.health().await {
            Ok(health) => return connect(client, masters, &health, Some(tasks)),
            Err(error) => tracing::warn!(
                "the S3 gateway cannot start yet and is waiting for a master: {}",
                one_line(&error)
            ),
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

async fn refresh_servers(
    client: Client,
    named: Vec<String>,
    masters: Arc<ServerPool>,
    volumes: Arc<ServerPool>,
    tasks: Tasks,
) {
    loop {
        let pause = if volumes.addresses.lock().is_empty() { RETRY_PAUSE } else { POLL_INTERVAL };
        let overdue = async {
            tokio::time::sleep(RETRY_PAUSE).await;
            tokio::select! {
                () = masters.overdue.notified() => {}
                () = volumes.overdue.notified() => {}
            }
        };
        tokio::select! {
            () = tasks.stopped() => return,
            () = tokio::time::sleep(pause) => {}
            () = overdue => {}
        }
        match client.health().await {
            Ok(health) if health.alive() == 0 => {}
            Ok(health) => {
                *masters.addresses.lock() = master_ports(&named, &health);
                *volumes.addresses.lock() = volume_ports(&health);
                *masters.dead.lock() = dead_masters(&health);
                *volumes.dead.lock() = dead_volume_servers(&health);
            }
            Err(error) => tracing::warn!("cannot refresh the list of servers: {error}"),
        }
    }
}

/// Lists the masters' ports: the leader first, then the other members, then any address in `named`
/// that differs from those.
fn master_ports(named: &[String], health: &ClusterHealth) -> Vec<ServerPorts> {
    let texts = health.masters.iter().map(|master| &master.address).chain(named);
    let mut all = Vec::new();
    for address in texts.filter_map(|text| master_address(text.trim()).ok()) {
        let ports = ServerPorts { public: address.public(), cluster: address.cluster() };
        if !all.contains(&ports) {
            all.push(ports);
        }
    }
    all.sort_by_key(|ports| ports.public != health.leader);
    all
}

fn volume_ports(health: &ClusterHealth) -> Vec<ServerPorts> {
    let alive = health.servers.iter().filter(|server| server.is_alive());
    let ports = alive.map(|server| ServerPorts {
        public: server.public_url.clone(),
        cluster: server.cluster_url.clone(),
    });
    let mut ports: Vec<ServerPorts> = ports.collect();
    // Spreads the gateways over the servers.
    if !ports.is_empty() {
        let first = rand::random_range(0..ports.len());
        ports.rotate_left(first);
    }
    ports
}

/// Returns the cluster addresses of the masters that count as dead. The list is empty unless
/// `health` comes from the leader, which alone knows when it last heard from each.
fn dead_masters(health: &ClusterHealth) -> Vec<String> {
    let others = health.masters.iter().filter(|master| health.is_leader && !master.is_this_one);
    let silent =
        others.filter(|master| master.heard_ms.is_none_or(|ms| ms >= GATEWAY_MASTER_SILENCE_MS));
    silent.filter_map(|master| Some(master_address(&master.address).ok()?.cluster())).collect()
}

/// Returns the cluster addresses of the dead volume servers, except where a replacement runs at the
/// same address.
fn dead_volume_servers(health: &ClusterHealth) -> Vec<String> {
    let (running, dead): (Vec<_>, Vec<_>) =
        health.servers.iter().partition(|server| server.is_running());
    let ports = dead.into_iter().map(|server| server.cluster_url.clone());
    ports.filter(|port| running.iter().all(|server| server.cluster_url != *port)).collect()
}
