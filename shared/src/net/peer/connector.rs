//! Opens connections to other servers: plain TCP, TLS to a public port, or mutual TLS between cluster members.

use std::{
    error::Error,
    future::Future,
    io,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll},
    time::Duration,
};

use http::Uri;
use hyper_util::{
    client::legacy::connect::{Connected, Connection, HttpConnector},
    rt::TokioIo,
};
use rustls::pki_types::ServerName;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    time::timeout,
};
use tokio_rustls::TlsConnector;
use tower::Service;

use super::{
    error::{CallError, PeerError, innermost, unreachable},
    resolution::Resolution,
};
use crate::{
    net::{
        cluster_identity::ClusterIdentity,
        cluster_trust::{Distrust, causes},
        own_ports,
        public_tls::{Authorities, explain, name_of},
        socket_memory::BudgetedStream,
    },
    platform,
};

/// The timeout for DNS resolution, TCP connect and TLS handshake together.
const CONNECT_LIMIT: Duration = Duration::from_secs(1);
/// The timeout in a long command, which must outlast a loaded machine. It is well below the shortest
/// timeout of a call, because only a call that never connected is sure to be sent to another master.
const PATIENT_CONNECT_LIMIT: Duration = Duration::from_secs(3);

static IS_PATIENT: AtomicBool = AtomicBool::new(false);

/// Makes this process wait longer for its connections. Call it before any client is created.
pub fn connect_patiently() {
    IS_PATIENT.store(true, Ordering::Relaxed);
}

fn connect_limit() -> Duration {
    if IS_PATIENT.load(Ordering::Relaxed) { PATIENT_CONNECT_LIMIT } else { CONNECT_LIMIT }
}

/// The TCP keepalive interval. A member that acknowledges nothing for three intervals is unreachable.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(5);
/// `TCP_USER_TIMEOUT` for public ports, which may apply backpressure to an upload for a minute.
const PUBLIC_USER_TIMEOUT: Duration = Duration::from_secs(75);

/// The maximum number of bytes that are encrypted for one write to a cluster member. With rustls's
/// default of 64 KiB, the receiver of a large needle wakes four times as often.
const MEMBER_WRITE_BYTES: usize = 256 << 10;

/// How the peer is authenticated.
#[derive(Clone)]
enum PeerAuthentication {
    /// No authentication: plain TCP.
    Any,
    /// Mutual TLS, which proves that the peer is a member of the cluster.
    Member(TlsConnector, ServerName<'static>),
    /// TLS with a certificate for the requested host name.
    Named(TlsConnector),
}

#[derive(Clone)]
pub(super) struct Connector {
    tcp: HttpConnector,
    expected: PeerAuthentication,
    /// Records the addresses that are reached, if this connector serves one host name.
    pub(super) resolution: Option<Arc<Resolution>>,
}

impl Connector {
    pub(super) fn to_members(identity: Option<&ClusterIdentity>) -> Self {
        let expected = identity.map_or(PeerAuthentication::Any, |identity| {
            PeerAuthentication::Member(identity.connector(), identity.expected_name())
        });
        Self::new(expected, 3 * KEEPALIVE_INTERVAL)
    }

    pub(super) fn to_public(authorities: Option<&Authorities>) -> Self {
        let expected = authorities
            .map_or(PeerAuthentication::Any, |a| PeerAuthentication::Named(a.connector()));
        Self::new(expected, PUBLIC_USER_TIMEOUT)
    }

    fn new(expected: PeerAuthentication, most_unread: Duration) -> Self {
        let mut tcp = HttpConnector::new();
        tcp.set_nodelay(true);
        // The timeout is divided among a name's addresses, so an unresponsive one leaves time for the others.
        tcp.set_connect_timeout(Some(connect_limit()));
        // A peer that loses power sends no reset, so without keepalives a download would hang forever.
        tcp.set_keepalive(Some(KEEPALIVE_INTERVAL));
        tcp.set_keepalive_interval(Some(KEEPALIVE_INTERVAL));
        tcp.set_keepalive_retries(Some(2));
        // Keepalives are not sent while data is waiting to be acknowledged.
        platform::limit_unacknowledged(&mut tcp, most_unread);
        // Accept https URLs: TLS is layered on top of this connector.
        tcp.enforce_http(false);
        Self { tcp, expected, resolution: None }
    }
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Box<dyn PeerStream>>;
    type Error = PeerError;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, PeerError>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), PeerError>> {
        self.tcp.poll_ready(context).map_err(|error| no_connection("", &error))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let address = uri.authority().map_or_else(String::new, ToString::to_string);
        let host = uri.host().unwrap_or_default().to_owned();
        let own: Option<Uri> =
            own_ports::find(&address).and_then(|own| format!("http://{own}").parse().ok());
        // This process's own ports are reached without DNS, which therefore cannot contradict them.
        let resolution = self.resolution.clone().filter(|_| own.is_none());
        let connecting = self.tcp.call(own.unwrap_or(uri));
        let expected = self.expected.clone();
        Box::pin(async move {
            let opening = async {
                let stream = connecting.await.map_err(|error| no_connection(&address, &error))?;
                let stream = stream.into_inner();
                if let (Some(resolution), Ok(peer)) = (resolution, stream.peer_addr()) {
                    resolution.note_connection(peer);
                }
                let stream = BudgetedStream::new(stream);
                let secure = match expected {
                    PeerAuthentication::Any => return Ok(Box::new(stream) as Box<dyn PeerStream>),
                    PeerAuthentication::Member(tls, name) => {
                        let shaken = tls.connect_with(name, stream, |connection| {
                            connection.set_buffer_limit(Some(MEMBER_WRITE_BYTES));
                        });
                        let shaken = shaken.await;
                        shaken.map_err(|error| no_handshake(&address, &error))?
                    }
                    PeerAuthentication::Named(tls) => {
                        let shaken = async { tls.connect(name_of(&host)?, stream).await }.await;
                        shaken.map_err(|error| tls_error(&address, &error))?
                    }
                };
                Ok(Box::new(secure) as _)
            };
            let slow = |_| slow(&address);
            timeout(connect_limit(), opening).await.map_err(slow).flatten().map(TokioIo::new)
        })
    }
}

fn no_connection(address: &str, error: &(dyn Error + 'static)) -> PeerError {
    let io = causes(error).find_map(|cause| cause.downcast_ref::<io::Error>());
    match io.map(io::Error::kind) {
        Some(io::ErrorKind::ConnectionRefused) => {
            unreachable(address, CallError::NobodyListens(innermost(error)))
        }
        Some(io::ErrorKind::TimedOut) => slow(address),
        _ => unreachable(address, CallError::Connect(innermost(error))),
    }
}

fn slow(address: &str) -> PeerError {
    unreachable(
        address,
        CallError::Connect(format!("connection timed out after {:?}", connect_limit())),
    )
}

fn no_handshake(address: &str, error: &io::Error) -> PeerError {
    match Distrust::of_secure(error) {
        Some(distrust) => PeerError::Distrust { address: address.to_owned(), distrust },
        None => unreachable(address, CallError::Connect(format!("TLS handshake failed: {error}"))),
    }
}

fn tls_error(address: &str, error: &io::Error) -> PeerError {
    unreachable(address, CallError::Connect(explain(error)))
}

/// An established connection, with or without TLS.
pub(super) trait PeerStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> PeerStream for S {}

impl Connection for Box<dyn PeerStream> {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}
