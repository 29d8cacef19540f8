//! The HTTP transports of a gateway whose masters and volume servers are in other processes.

use std::{sync::Arc, time::Duration};

use axum::{
    body::Body,
    response::{IntoResponse, Response},
};
use dulse_catalog::Catalog;
use dulse_client::{Client, ClusterHealth, S3Catalog};
use dulse_s3::{GatewayConfig, HttpTransport};
use dulse_shared::{
    net::{
        address::{ServerAddress, master_address},
        gateway::{GatewayClient, ServerPorts},
        peer::PeerClient,
        tasks::Tasks,
    },
    wire::{Code, Problem},
};
use futures_util::future::BoxFuture;
use http::Request;
use parking_lot::Mutex;

use crate::process::{Exit, one_line};

/// Between two refreshes of the list of servers.
const POLL_INTERVAL: Duration = Duration::from_secs(10);
/// The same while there is no master or no volume server.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Servers that can each serve or forward any request. The first is used until it is unreachable.
struct ServerPool {
    http: GatewayClient,
    addresses: Mutex<Vec<ServerPorts>>,
}

impl HttpTransport for ServerPool {
    fn ask(&self, request: Request<Body>) -> BoxFuture<'_, Response> {
        Box::pin(async {
            let (parts, body) = request.into_parts();
            let addresses = self.addresses.lock().clone();
            // A streamed body cannot be sent twice.
            let attempts = if parts.method.is_safe() { addresses.len() } else { 1 };
            let (mut body, mut last) = (Some(body), None);
            for address in addresses.into_iter().take(attempts) {
                let body = body.take().unwrap_or_default();
                let request = Request::from_parts(parts.clone(), body);
                match self.http.send(&address, request).await {
                    Ok(response) => return response,
                    Err(error) => last = Some(error),
                }
                let mut addresses = self.addresses.lock();
                if addresses.first() == Some(&address) {
                    addresses.rotate_left(1);
                }
            }
            let text = last.map_or(
                "the S3 gateway cannot forward the request: no volume server is available; see `dulse status`"
                    .to_owned(),
                |error| one_line(&error),
            );
            Problem::new(Code::VolumeUnavailable, text).into_response()
        })
    }
}

/// Connects to a cluster. `masters` are the values of `--master`, and `http` is for public ports.
/// With `tasks`, servers that join later are found too.
pub(super) async fn cluster(
    client: Client,
    http: PeerClient,
    masters: Vec<String>,
    tasks: Option<&Tasks>,
) -> Result<GatewayConfig, Exit> {
    let health = client.health().await.map_err(|error| Exit::Failed(one_line(&error)))?;
    Ok(connect(client, http, masters, &health, tasks))
}

fn connect(
    client: Client,
    http: PeerClient,
    masters: Vec<String>,
    health: &ClusterHealth,
    tasks: Option<&Tasks>,
) -> GatewayConfig {
    let http = GatewayClient::new(http, client.peers().clone());
    let ports =
        |addresses| Arc::new(ServerPool { http: http.clone(), addresses: Mutex::new(addresses) });
    let master = ports(master_ports(&masters, health));
    let volumes = ports(volume_ports(health));
    let catalog = Arc::new(S3Catalog::from(client.clone()));
    if let Some(tasks) = tasks {
        let refresh =
            refresh_servers(client, masters, master.clone(), volumes.clone(), tasks.clone());
        tasks.spawn("server discovery", refresh);
    }
    GatewayConfig::new(catalog, master, volumes)
}

/// The catalog of these masters, and the transport for their fid assignments.
pub(crate) fn remote_masters(
    client: Client,
    http: PeerClient,
    masters: &[ServerAddress],
) -> (Arc<dyn Catalog>, Arc<dyn HttpTransport>) {
    let http = GatewayClient::new(http, client.peers().clone());
    let ports =
        |at: &ServerAddress| ServerPorts { public: at.public(), cluster: Some(at.cluster()) };
    let addresses = Mutex::new(masters.iter().map(ports).collect());
    (Arc::new(S3Catalog::from(client)), Arc::new(ServerPool { http, addresses }))
}

/// Like [`cluster`], for a gateway that may start before the masters do.
pub(crate) async fn wait_for_cluster(
    client: Client,
    http: PeerClient,
    masters: Vec<String>,
    tasks: &Tasks,
) -> GatewayConfig {
    loop {
        match client.health().await {
            Ok(health) => return connect(client, http, masters, &health, Some(tasks)),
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
        tokio::select! {
            () = tasks.stopped() => return,
            () = tokio::time::sleep(pause) => {}
        }
        match client.health().await {
            Ok(health) if health.alive() == 0 => {}
            Ok(health) => {
                *masters.addresses.lock() = master_ports(&named, &health);
                *volumes.addresses.lock() = volume_ports(&health);
            }
            Err(error) => tracing::warn!("cannot refresh the list of servers: {error}"),
        }
    }
}

/// The leader first, then the other members, then any that were named differently.
fn master_ports(named: &[String], health: &ClusterHealth) -> Vec<ServerPorts> {
    let texts = health.masters.iter().map(|master| &master.address).chain(named);
    let mut all = Vec::new();
    for address in texts.filter_map(|text| master_address(text.trim()).ok()) {
        let ports = ServerPorts { public: address.public(), cluster: Some(address.cluster()) };
        if !all.contains(&ports) {
            all.push(ports);
        }
    }
    all.sort_by_key(|ports| ports.public != health.leader);
    all
}

fn volume_ports(health: &ClusterHealth) -> Vec<ServerPorts> {
    let alive = health.servers.iter().filter(|server| server.state == "alive");
    let ports = alive.map(|server| ServerPorts {
        public: server.public_url.clone(),
        cluster: Some(server.cluster_url.clone()),
    });
    let mut ports: Vec<ServerPorts> = ports.collect();
    // Spreads the gateways over the servers.
    if !ports.is_empty() {
        let first = rand::random_range(0..ports.len());
        ports.rotate_left(first);
    }
    ports
}
