//! A server's listening ports: the public port for clients, and the cluster port for other servers.
//!
//! With a cluster secret, the cluster port binds to the same address as the public port and
//! requires mutual TLS. Without one it binds to loopback, and accepts only dulse, run by the
//! server's own user or by root.

use std::{io, net::SocketAddr};

use axum::{
    Router,
    extract::Request,
    middleware::{Next, from_fn},
    response::Response,
};
use tokio::net::{TcpListener, TcpSocket, lookup_host};

use super::{
    address::bare,
    connection::{Connection, Listener, PeerUser, can_identify_users},
    listening::Listening,
    metrics::RequestMetrics,
    origin::refuse_browsers,
    own_ports,
    peer::LEVEL_HEADER,
    secure_transport::SecureTransport,
    server::{Answer, spawn_server},
    tasks::Tasks,
};
use crate::{
    clock::Clock,
    wire::{Code, Problem},
};

const LOOPBACK: &str = "127.0.0.1";
/// The number of connections that may wait to be accepted, which is Linux's default maximum. The
/// kernel drops further ones, and their clients try again only after a second.
const BACKLOG: u32 = 4_096;

#[derive(Debug, thiserror::Error)]
pub enum BindError {
    /// The address is already in use.
    #[error(
        "port {port} is already in use: choose another with {flag}, or stop the process listening \
         on {address}"
    )]
    Taken {
        port: u16,
        /// The requested `host:port`.
        address: String,
        /// The command-line flag that sets the port.
        flag: &'static str,
    },
    #[error("cannot listen on {address} ({flag}): {source}")]
    Other {
        /// The requested `host:port`.
        address: String,
        /// The command-line flag that sets the port.
        flag: &'static str,
        #[source]
        source: io::Error,
    },
}

/// A bound listener that is not accepting connections yet.
pub struct Port {
    listener: TcpListener,
    pub address: SocketAddr,
    /// The host that the server advertises, if this is its public port.
    advertised: Option<String>,
    secure: Option<SecureTransport>,
}

impl Port {
    /// Listens on `host:port`; `flag` is what the user would pass to choose another port.
    pub async fn open(host: &str, port: u16, flag: &'static str) -> Result<Self, BindError> {
        let bound = listen(bare(host), port).await;
        let bound = bound.and_then(|listener| Ok((listener.local_addr()?, listener)));
        let (address, listener) = bound.map_err(|source| {
            let address = format!("{host}:{port}");
            match source.kind() {
                io::ErrorKind::AddrInUse => BindError::Taken { port, address, flag },
                _ => BindError::Other { address, flag, source },
            }
        })?;
        // The test needs descriptors, which clients could use up later.
        can_identify_users();
        Ok(Self { listener, address, advertised: None, secure: None })
    }

    /// Opens the public port, with TLS if a certificate is configured.
    pub async fn open_for_clients(
        at: &Listening,
        port: u16,
        flag: &'static str,
    ) -> Result<Self, BindError> {
        let secure = at.tls.as_ref().map(SecureTransport::with_clients);
        let port = Self::open(&at.bind, port, flag).await?;
        own_ports::register(&at.advertise, port.address);
        Ok(Self { secure, advertised: Some(at.advertise.clone()), ..port })
    }

    /// Opens the cluster port: with mutual TLS if there is a cluster identity, otherwise on loopback.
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

    /// The `host:port` to advertise for a cluster port. Without TLS it is the loopback address.
    pub fn reached_at(&self, advertised: &str) -> String {
        match self.secure {
            Some(_) => format!("{advertised}:{}", self.address.port()),
            None => self.address.to_string(),
        }
    }

    /// Serves requests until `tasks` stop, then lets in-flight requests finish.
    pub fn serve(self, answer: impl Answer, metrics: RequestMetrics, clock: Clock, tasks: &Tasks) {
        let addresses = Listener { address: self.address, advertised: self.advertised };
        spawn_server(
            (self.listener, addresses),
            self.secure,
            Box::new(answer),
            metrics,
            clock,
            tasks,
        );
    }

    /// Like [`Self::serve`], for a cluster port. Without TLS, it rejects other users, web pages and
    /// other programs.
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
            router = router
                .layer(from_fn(refuse_other_programs))
                .layer(from_fn(refuse_browsers))
                .layer(from_fn(refuse_other_users));
        }
        self.serve(router, metrics, clock, tasks);
    }
}

async fn refuse_other_users(request: Request, next: Next) -> Result<Response, Problem> {
    let user = Connection::of(request.extensions()).and_then(Connection::user);
    if matches!(user, Some(PeerUser::Own | PeerUser::OwnOrUnmapped | PeerUser::Root)) {
        return Ok(next.run(request).await);
    }
    let message = "without a cluster secret, the cluster port accepts only the server's own user and \
                   root: use sudo, or give the servers and this command the same --cluster-secret-file";
    Err(Problem::new(Code::Untrusted, message))
}

/// Rejects a request that dulse has not sent. An application of the server's user may fetch any URL
/// that a visitor names, but adds no header for them.
async fn refuse_other_programs(request: Request, next: Next) -> Result<Response, Problem> {
    if request.headers().contains_key(LEVEL_HEADER) {
        return Ok(next.run(request).await);
    }
    let message = "this is a cluster port, which serves only dulse's own servers and commands: send \
                   client requests to the public port";
    Err(Problem::new(Code::Forbidden, message))
}

/// Listens on the first address of `host` that can be bound.
async fn listen(host: &str, port: u16) -> io::Result<TcpListener> {
    let mut bound = Err(io::Error::new(io::ErrorKind::InvalidInput, "the host has no address"));
    for address in lookup_host((host, port)).await? {
        bound = bound.or_else(|_| listen_at(address));
    }
    bound
}

fn listen_at(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::{net::TcpStream, time::Duration};

    use super::*;

    #[tokio::test]
    async fn a_burst_of_connections_waits_for_a_busy_server() {
        let port = Port::open(LOOPBACK, 0, "--port").await.unwrap();
        for _ in 0..300 {
            TcpStream::connect_timeout(&port.address, Duration::from_secs(30)).unwrap();
        }
    }
}
