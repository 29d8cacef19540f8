//! A port that a server listens on: the public one, and the one on which the servers of a cluster speak
//! to each other.
//!
//! With a cluster secret the latter listens where the public port does and speaks mutual TLS only;
//! without one nothing protects it, so it is there for this machine alone.

use std::{io, net::SocketAddr};

use axum::{Router, middleware::from_fn};
use tokio::net::TcpListener;

use super::{
    address::bare,
    listening::Listening,
    metrics::RequestMetrics,
    origin::refuse_browsers,
    own_ports,
    secure_transport::SecureTransport,
    server::{Answer, spawn_server},
    tasks::Tasks,
};
use crate::{
    clock::Clock,
    wire::{Code, Problem},
};

/// Where a cluster port without a secret listens.
const LOOPBACK: &str = "127.0.0.1";

/// A port that cannot be listened on.
#[derive(Debug, thiserror::Error)]
pub enum BindError {
    /// Somebody else has it.
    #[error(
        "port {port} is already in use: choose another with {flag}, or stop the process listening \
         on {address}"
    )]
    Taken {
        /// The port.
        port: u16,
        /// The whole address.
        address: String,
        /// The flag that chooses another.
        flag: &'static str,
    },
    /// Anything else.
    #[error("cannot listen on {address} ({flag}): {source}")]
    Other {
        /// The whole address.
        address: String,
        /// The flag that chooses another.
        flag: &'static str,
        /// Why.
        #[source]
        source: io::Error,
    },
}

/// A port that listens and is not served yet.
pub struct Port {
    listener: TcpListener,
    /// Where it listens.
    pub address: SocketAddr,
    secure: Option<SecureTransport>,
}

impl Port {
    /// Listens on `host:port`; `flag` is what the user would pass to choose another port.
    pub async fn open(host: &str, port: u16, flag: &'static str) -> Result<Self, BindError> {
        let bound = TcpListener::bind((bare(host), port)).await;
        let bound = bound.and_then(|listener| Ok((listener.local_addr()?, listener)));
        let (address, listener) = bound.map_err(|source| {
            let address = format!("{host}:{port}");
            match source.kind() {
                io::ErrorKind::AddrInUse => BindError::Taken { port, address, flag },
                _ => BindError::Other { address, flag, source },
            }
        })?;
        Ok(Self { listener, address, secure: None })
    }

    /// The same for clients, which speak TLS if the server has a certificate for them.
    pub async fn open_for_clients(
        at: &Listening,
        port: u16,
        flag: &'static str,
    ) -> Result<Self, BindError> {
        let secure = at.tls.as_ref().map(SecureTransport::with_clients);
        let port = Self::open(&at.bind, port, flag).await?;
        own_ports::register(&at.advertise, port.address);
        Ok(Self { secure, ..port })
    }

    /// The same for the servers of a cluster.
    pub async fn open_for_cluster(
        at: &Listening,
        port: u16,
        flag: &'static str,
    ) -> Result<Self, BindError> {
        let host = if at.identity.is_some() { &at.bind } else { LOOPBACK };
        let secure = at.identity.as_ref().map(SecureTransport::with_members);
        let port = Self::open(host, port, flag).await?;
        own_ports::register(&at.advertise, port.address);
        Ok(Self { secure, ..port })
    }

    /// `host:port` by which others reach a cluster port, if they reach this server as `advertised`.
    pub fn reached_at(&self, advertised: &str) -> String {
        match self.secure {
            Some(_) => format!("{advertised}:{}", self.address.port()),
            None => self.address.to_string(),
        }
    }

    /// Answers what comes until `tasks` stop, then lets requests under way finish.
    pub fn serve(self, answer: impl Answer, metrics: RequestMetrics, clock: Clock, tasks: &Tasks) {
        spawn_server(self.listener, self.secure, Box::new(answer), metrics, clock, tasks);
    }

    /// The same for the servers of a cluster.
    pub fn serve_cluster(
        self,
        routes: Router,
        metrics: RequestMetrics,
        clock: Clock,
        tasks: &Tasks,
    ) {
        let mut router = routes.fallback(async || {
            Problem::new(
                Code::NoRoute,
                "unknown route on the cluster port: send client requests to the public port",
            )
        });
        if self.secure.is_none() {
            router = router.layer(from_fn(refuse_browsers));
        }
        self.serve(router, metrics, clock, tasks);
    }
}
