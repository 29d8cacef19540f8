//! Routes a gateway's calls to the other masters until the master in its process is ready, and to
//! that master from then on.

use std::sync::{Arc, OnceLock};

use axum::{Router, body::Body, response::Response};
use dulse_catalog::{Catalog, CommitOutcome, Export};
use dulse_master::Master;
use dulse_s3::HttpTransport;
use dulse_shared::{
    id::ClusterId,
    wire::{Commit, FeatureLevel, Page, Problem, Row, Scan},
};
use futures_util::future::BoxFuture;
use http::Request;
use tokio::sync::SetOnce;

pub struct OwnMasterOrPeers {
    /// The master in this process, once it has opened its files.
    own: Arc<SetOnce<Master>>,
    /// The gateways' routes of the master in this process, once it has been ready.
    own_routes: OnceLock<Router>,
    peers_catalog: Arc<dyn Catalog>,
    peers: Arc<dyn HttpTransport>,
}

impl OwnMasterOrPeers {
    pub fn new(
        own: Arc<SetOnce<Master>>,
        peers_catalog: Arc<dyn Catalog>,
        peers: Arc<dyn HttpTransport>,
    ) -> Self {
        Self { own, own_routes: OnceLock::new(), peers_catalog, peers }
    }

    /// The master in this process and its routes, unless it has never been ready.
    fn own(&self) -> Option<(&Master, &Router)> {
        let master = self.own.get()?;
        if self.own_routes.get().is_none() && !master.is_ready() {
            return None;
        }
        Some((master, self.own_routes.get_or_init(|| master.door())))
    }

    fn catalog(&self) -> &dyn Catalog {
        match self.own() {
            Some((master, _)) => master.catalog(),
            None => &*self.peers_catalog,
        }
    }
}

impl HttpTransport for OwnMasterOrPeers {
    fn ask(&self, request: Request<Body>) -> BoxFuture<'_, Response> {
        match self.own() {
            Some((_, routes)) => routes.ask(request),
            None => self.peers.ask(request),
        }
    }
}

impl Catalog for OwnMasterOrPeers {
    fn get<'a>(&'a self, keys: &'a [String]) -> BoxFuture<'a, Result<Vec<Option<Row>>, Problem>> {
        self.catalog().get(keys)
    }

    fn scan<'a>(&'a self, scan: &'a Scan) -> BoxFuture<'a, Result<Page, Problem>> {
        self.catalog().scan(scan)
    }

    fn commit<'a>(&'a self, commit: &'a Commit) -> BoxFuture<'a, Result<CommitOutcome, Problem>> {
        self.catalog().commit(commit)
    }

    fn export(&self) -> BoxFuture<'_, Result<Export, Problem>> {
        self.catalog().export()
    }

    fn feature_level(&self) -> BoxFuture<'_, Result<FeatureLevel, Problem>> {
        self.catalog().feature_level()
    }

    fn cluster_id(&self) -> BoxFuture<'_, Result<ClusterId, Problem>> {
        self.catalog().cluster_id()
    }
}
