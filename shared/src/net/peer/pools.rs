//! A connection pool for each runtime.
//!
//! A connection is driven by the runtime that opened it. Using it from another would cost two thread wakeups for
//! each message, and for each chunk of a body.

use std::{fmt, time::Duration};

use axum::body::Body;
use http::Request;
use hyper_util::{
    client::legacy::{Client, ResponseFuture},
    rt::{TokioExecutor, TokioTimer},
};
use parking_lot::RwLock;
use tokio::runtime::{Handle, Id};

use super::connector::Connector;
use crate::memory::Pool;

/// How long a pooled connection may be idle. It is shorter than the server's idle timeout, so that
/// the client closes the connection first.
const IDLE_LIMIT: Duration = Duration::from_secs(60);
/// The maximum number of connection pools, which is more than a server has runtimes. It bounds the
/// memory of a program that starts a runtime for each call.
const MAX_POOLS: usize = 1_024;

type HttpClient = Client<Connector, Body>;

pub(super) struct Pools {
    connector: Connector,
    /// The HTTP client of each runtime, oldest first.
    clients: RwLock<Vec<(Option<Id>, HttpClient)>>,
}

impl Pools {
    pub(super) fn new(connector: Connector) -> Self {
        Self { connector, clients: RwLock::default() }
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

impl fmt::Debug for Pools {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pools").finish_non_exhaustive()
    }
}

/// The size of a connection's buffer in each direction: 128 KiB under a small memory limit, and at
/// most 320 KiB.
fn buffer_bytes() -> usize {
    (Pool::Responses.bytes() as usize / 128).max(128 << 10)
}
