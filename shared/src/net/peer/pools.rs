//! A connection pool for each runtime.
//!
//! A connection is driven by the runtime that opened it. Using it from another would cost two thread wakeups for
//! each message, and for each chunk of a body. Each host name has pools of its own, which are replaced
//! when the name moves.

use std::{collections::HashMap, fmt, net::SocketAddr, sync::Arc, time::Duration};

use axum::body::Body;
use http::Request;
use hyper_util::{
    client::legacy::{Client, ResponseFuture},
    rt::{TokioExecutor, TokioTimer},
};
use parking_lot::RwLock;
use tokio::runtime::{Handle, Id};

use super::{connector::Connector, resolution::Resolution};
use crate::memory::Pool;

/// How long a pooled connection may be idle. It is shorter than the server's idle timeout, so that
/// the client closes the connection first.
const IDLE_LIMIT: Duration = Duration::from_secs(60);
/// The most headers in a response. A file's has the 100 that its upload may have, and the server's own.
const MAX_RESPONSE_HEADERS: usize = 150;
/// The maximum number of connection pools, which is more than a server has runtimes. It bounds the
/// memory of a program that starts a runtime for each call.
const MAX_POOLS: usize = 1_024;
/// The maximum number of host names with pools, which is more than a cluster has ports. All are
/// dropped when it is reached.
const MAX_NAMES: usize = 16 << 10;

type HttpClient = Client<Connector, Body>;

/// The pools for all servers.
pub(super) struct Destinations {
    /// The pools that all IP addresses share.
    numeric: Arc<Pools>,
    /// The pools of each `name:port`.
    named: RwLock<HashMap<String, Arc<Pools>>>,
}

impl Destinations {
    pub(super) fn new(connector: Connector) -> Self {
        Self { numeric: Arc::new(Pools::new(connector)), named: RwLock::default() }
    }

    /// The pools for the server at `address`. Replacing a name's pools closes their idle
    /// connections, and lets requests in progress finish.
    pub(super) fn pools(&self, address: &str) -> Arc<Pools> {
        if address.parse::<SocketAddr>().is_ok() {
            return self.numeric.clone();
        }
        let is_current =
            |pools: &&Arc<Pools>| pools.resolution().is_none_or(|it| !it.is_outdated());
        if let Some(pools) = self.named.read().get(address).filter(is_current) {
            return pools.clone();
        }
        let mut named = self.named.write();
        if let Some(pools) = named.get(address).filter(is_current) {
            return pools.clone();
        }
        if named.len() >= MAX_NAMES {
            named.clear();
        }
        let mut connector = self.numeric.connector.clone();
        connector.resolution = Some(Resolution::new(address));
        let pools = Arc::new(Pools::new(connector));
        named.insert(address.to_owned(), pools.clone());
        pools
    }
}

pub(super) struct Pools {
    connector: Connector,
    /// The HTTP client of each runtime, oldest first.
    clients: RwLock<Vec<(Option<Id>, HttpClient)>>,
}

impl Pools {
    fn new(connector: Connector) -> Self {
        Self { connector, clients: RwLock::default() }
    }

    /// Where these pools' connections lead, if they are for a host name.
    pub(super) fn resolution(&self) -> Option<&Arc<Resolution>> {
        self.connector.resolution.as_ref()
    }

    /// Sends `request` on a connection of the caller's runtime.
    pub(super) fn request(&self, request: Request<Body>) -> ResponseFuture {
        let runtime = Handle::try_current().ok().map(|runtime| runtime.id());
        if let Some((_, client)) = self.clients.read().iter().find(|(id, _)| *id == runtime) {
            return client.request(request);
        }
        let client = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_LIMIT)
            .http1_max_buf_size(buffer_bytes())
            .http1_max_headers(MAX_RESPONSE_HEADERS)
            .build(self.connector.clone());
        let response = client.request(request);
        let mut clients = self.clients.write();
        if clients.len() == MAX_POOLS {
            clients.remove(0);
        }
        clients.push((runtime, client));
        response
    }
}

impl fmt::Debug for Destinations {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Destinations").finish_non_exhaustive()
    }
}

/// The size of a connection's buffer in each direction: 128 KiB under a small memory limit, and at
/// most 320 KiB.
fn buffer_bytes() -> usize {
    (Pool::Responses.bytes() as usize / 128).clamp(128 << 10, 320 << 10)
}
