//! [`Master`]: opens the two ports, starts Raft, and spawns the background loops.

use std::{net::SocketAddr, time::Duration};

use crate::{
    http::{operator_routes, page_routes},
    recovery::continuation,
};
use axum::{Extension, Router};
use dulse_master_core::{
    assembly::{serve, serving, spawn_loops},
    catalog_service::CatalogService,
    config::MasterConfig,
    convergence,
    http::{HttpState, LocalServer, lookup::detour_route, public_router},
};
use dulse_master_raft::raft::{DamagedMaster, Raft, RaftConfig};
use dulse_shared::{
    clock::Clock,
    id::ReplicaPlacement,
    net::{
        address::ServerAddress, gateway::Caller, metrics::Metrics, peer::PeerClient, port::Port,
        server::Answer, tasks::Tasks,
    },
};
use futures_util::future::BoxFuture;

use super::{damaged::await_leader, error::MasterStartError};

/// How often a starting master checks for a leader.
const READY_PAUSE: Duration = Duration::from_millis(20);

/// A master, which serves until its `Tasks` stop.
pub struct Master {
    public_address: SocketAddr,
    cluster_address: SocketAddr,
    pub(super) raft: Raft,
    catalog: CatalogService,
    pub(super) public_routes: Router,
    pub(super) cluster_routes: Router,
    pub(super) http: HttpState,
}

/// A master whose ports are bound, and whose replicated state is not open yet. Connections wait
/// until it is.
pub struct BoundMaster {
    config: MasterConfig,
    /// The address that this master advertises.
    address: ServerAddress,
    public: Port,
    cluster: Port,
    /// Whether a master with a damaged database waits until it can rejoin its peers, or fails.
    waits_if_damaged: bool,
}

impl BoundMaster {
    pub async fn bind(config: MasterConfig) -> Result<Self, MasterStartError> {
        let at = &config.listening;
        let public = Port::open_for_clients(at, config.port, "--master-port").await?;
        let flag = "--master-cluster-port";
        let cluster = Port::open_for_cluster(at, config.cluster_port, flag).await?;
        let address = advertised(&at.advertise, public.address, cluster.address)?;
        check_peers(&config.peers, &address)?;
        Ok(Self { config, address, public, cluster, waits_if_damaged: true })
    }

    /// Makes [`Self::open`] fail if the database is damaged and the master cannot rejoin its peers
    /// yet. This is for a caller that reports the failure, and tries again.
    pub fn without_waiting(self) -> Self {
        Self { waits_if_damaged: false, ..self }
    }

    pub fn public_address(&self) -> SocketAddr {
        self.public.address
    }

    pub fn cluster_address(&self) -> SocketAddr {
        self.cluster.address
    }

    /// Opens the replicated state, and starts to serve. That takes minutes if a large catalog has
    /// to be verified. With a damaged database, it lasts until the master can rejoin its peers.
    ///
    /// The future is boxed, because an `async fn` would be compiled again, with every task that it
    /// spawns, by the crate that awaits it.
    pub fn open(
        self,
        clock: Clock,
        metrics: Metrics,
        tasks: &Tasks,
    ) -> BoxFuture<'_, Result<Master, MasterStartError>> {
        Box::pin(Master::assemble(self, clock, metrics, tasks))
    }

    /// Starts the Raft node. If its database is damaged and it has peers, it starts as an empty one.
    async fn start_raft(
        mut self,
        config: RaftConfig,
        tasks: &Tasks,
    ) -> Result<(Self, Raft), MasterStartError> {
        let damaged = match Raft::start(config.clone(), tasks).await {
            Ok(raft) => return Ok((self, raft)),
            Err(error) => DamagedMaster::new(config.clone(), error)?,
        };
        if let Err(obstacle) = damaged.check_leader().await {
            if !self.waits_if_damaged {
                return Err(obstacle.into());
            }
            await_leader(&damaged, obstacle, (self.public, self.cluster), tasks).await?;
            self = Self::bind(self.config).await?;
        }
        damaged.move_files_aside().await?;
        Ok((self, Raft::start(config, tasks).await?))
    }
}

impl Master {
    /// Binds the ports, opens the replicated state in the data directory, and starts to serve.
    pub async fn start(
        config: MasterConfig,
        clock: Clock,
        metrics: Metrics,
        tasks: &Tasks,
    ) -> Result<Self, MasterStartError> {
        BoundMaster::bind(config).await?.open(clock, metrics, tasks).await
    }

    async fn assemble(
        bound: BoundMaster,
        clock: Clock,
        metrics: Metrics,
        tasks: &Tasks,
    ) -> Result<Self, MasterStartError> {
        let client = PeerClient::new(bound.config.listening.identity.as_ref());
        let raft_config = RaftConfig {
            dir: bound.config.dir.clone(),
            address: bound.address.clone(),
            peers: bound.config.peers.clone(),
            client: client.clone(),
            beside: bound.config.beside.clone(),
            options: bound.config.options.raft,
        };
        let (bound, raft) = bound.start_raft(raft_config, tasks).await?;
        let BoundMaster { config, public, cluster, .. } = bound;
        let public_address = public.address;
        let cluster_address = cluster.address;
        let has_peers = config.peers.len() > 1;
        raft.register_metrics(&metrics);
        let http = serving(config, &raft, client.clone(), clock, metrics, tasks);
        continuation::spawn(http.cluster.clone(), raft.clone(), client.clone(), tasks);
        let catalog =
            CatalogService::start(raft.clone(), http.cluster.clone(), client, has_peers, tasks);
        spawn_loops(&http, &raft, tasks);
        let public_routes = public_router(http.clone(), page_routes(&http));
        let cluster = (cluster, operator_routes());
        let cluster_routes =
            serve(http.clone(), (public, public_routes.clone()), cluster, &raft, &catalog, tasks);
        Ok(Self {
            public_address,
            cluster_address,
            raft,
            catalog,
            public_routes,
            cluster_routes,
            http,
        })
    }

    /// Where the public port listens.
    pub fn public_address(&self) -> SocketAddr {
        self.public_address
    }

    /// Where the cluster port listens.
    pub fn cluster_address(&self) -> SocketAddr {
        self.cluster_address
    }

    /// Returns the public port's routes with a gateway's privileges, for an S3 gateway in this
    /// process. Never serve them on a port.
    pub fn door(&self) -> Router {
        let detour = detour_route().with_state(self.http.clone());
        self.public_routes.clone().merge(detour).layer(Extension(Caller::Gateway))
    }

    /// Records the default replication, if this master leads. Call it before the first upload, so
    /// that its volume gets more replicas if the server gains peers.
    pub async fn record_default_replication(&self) {
        convergence::record_default(&self.http.cluster, &self.http.peers).await;
    }

    /// The replication for assignments that do not specify one.
    pub fn default_replication(&self) -> ReplicaPlacement {
        self.http.cluster.convergence.default_replication()
    }

    /// Lets `/submit` call the volume server in this process, whose address is `url`, without a connection.
    pub fn attach_volume_server(&self, url: &str, public_routes: impl Answer) {
        self.http.relay.attach(LocalServer::new(url, public_routes));
    }

    /// Tells the admin pages on which port this process serves S3.
    pub fn note_s3(&self, port: u16) {
        let _ = self.http.s3_port.set(port);
    }

    /// The embedded S3 catalog.
    pub fn catalog(&self) -> &CatalogService {
        &self.catalog
    }

    /// Resolves once the cluster has a leader. A new cluster has none until all its peers are
    /// running.
    pub async fn ready(&self) {
        while !self.is_ready() {
            tokio::time::sleep(READY_PAUSE).await;
        }
        // Record the default now, so that a single master's changed flag applies to the first
        // upload.
        if self.raft.status.is_lone_leader() {
            self.record_default_replication().await;
        }
    }

    /// Whether this master has the cluster's state at a supported feature level, and knows a leader.
    pub fn is_ready(&self) -> bool {
        let leadership = self.raft.status.leadership();
        let has_leader = leadership.is_leader || leadership.leader.is_some();
        has_leader
            && self.raft.applied.read(|state| state.cluster.is_some())
            && !self.raft.applied.awaits_raise()
    }

    /// Transfers leadership, if this master leads. Call this before stopping the master.
    pub async fn leave(&self) {
        self.raft.leave().await;
        self.catalog.await_witness().await;
    }

    /// Closes the replicated state. Stop and drain the tasks first.
    pub async fn stop(&self) {
        self.raft.stop().await;
    }
}

/// Builds the address that this master advertises to other servers, with the ports that were
/// actually bound.
fn advertised(
    host: &str,
    public: SocketAddr,
    cluster: SocketAddr,
) -> Result<ServerAddress, MasterStartError> {
    let address = format!("{host}:{}.{}", public.port(), cluster.port());
    address.parse().map_err(|_| MasterStartError::Advertise { address: host.to_owned() })
}

/// Fails unless `peers` is empty or lists `here`, the address that this master advertises.
fn check_peers(peers: &[ServerAddress], here: &ServerAddress) -> Result<(), MasterStartError> {
    if peers.is_empty() || peers.contains(here) {
        return Ok(());
    }
    let peers: Vec<String> = peers.iter().map(ToString::to_string).collect();
    Err(MasterStartError::NotAmongPeers { here: here.to_string(), peers: peers.join(",") })
}
