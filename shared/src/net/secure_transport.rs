//! The server side of TLS. On a cluster port it is mutual, so a non-member never reaches a handler.
//!
//! Each handshake runs on its connection's thread, with a timeout. Concurrent handshakes are limited to bound memory,
//! and a connection takes a slot only after its first byte arrives. Secret mismatches are logged as warnings.

use std::{io, net::IpAddr, time::Duration};

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    sync::Semaphore,
    time::timeout,
};
use tokio_rustls::{TlsAcceptor, server::TlsStream};

use super::{
    cluster_identity::ClusterIdentity, cluster_trust::is_about_secrets, public_tls::PublicTls,
    socket_memory::BudgetedStream, write_limit::WriteLimited,
};

/// The timeout of a cluster member's TLS handshake, counted from the accept. Between servers, a
/// handshake normally takes milliseconds.
const MEMBER_HANDSHAKE_LIMIT: Duration = Duration::from_secs(5);
/// The timeout of a public client's TLS handshake. A client on a mobile link may need several
/// retransmissions, with pauses of 1, 2, 4 and 8 seconds.
const CLIENT_HANDSHAKE_LIMIT: Duration = Duration::from_secs(20);
/// The limit on concurrent handshakes. Each buffers up to about 64 KiB of peer data.
const MAX_HANDSHAKES: usize = 4096;
/// The first byte of a TLS connection. On a public port, a connection that begins with any other
/// byte gets [`PLAIN_HTTP`] in response.
const TLS_HANDSHAKE: [u8; 1] = [0x16];
const PLAIN_HTTP: &[u8] =
    b"HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\nConnection: close\r\n\r\nthis port \
      requires TLS: use https://, or pass --tls-ca-file to dulse\n";
/// How long a rejected peer has to read the error before the connection is closed.
const CLOSE_LIMIT: Duration = Duration::from_secs(1);
/// The maximum number of bytes to drain from a rejected peer before closing. A TLS 1.3 client may
/// send a request before it sees the rejection.
const MAX_DISCARDED_BYTES: u64 = 256 << 10;

/// The TLS acceptor of a cluster port or a public port.
pub(super) struct SecureTransport {
    acceptor: TlsAcceptor,
    /// The cluster secret's fingerprint; `None` on a public port.
    fingerprint: Option<String>,
    turns: Semaphore,
}

type HandshakeFailure = (io::Error, Option<Box<WriteLimited<BudgetedStream>>>);

impl SecureTransport {
    pub(super) fn with_members(identity: &ClusterIdentity) -> Self {
        Self::new(identity.acceptor(), Some(identity.fingerprint().to_owned()))
    }

    pub(super) fn with_clients(tls: &PublicTls) -> Self {
        Self::new(tls.acceptor(), None)
    }

    fn new(acceptor: TlsAcceptor, fingerprint: Option<String>) -> Self {
        Self { acceptor, fingerprint, turns: Semaphore::new(MAX_HANDSHAKES) }
    }

    async fn handshake(
        &self,
        stream: TcpStream,
        write_limit: Duration,
    ) -> Result<TlsStream<WriteLimited<BudgetedStream>>, HandshakeFailure> {
        let mut first = [0];
        stream.peek(&mut first).await.map_err(|error| (error, None))?;
        if self.fingerprint.is_none() && first != TLS_HANDSHAKE {
            let mut stream = WriteLimited::tcp(stream, write_limit);
            // Best effort: the connection is closed either way.
            let _ = stream.write_all(PLAIN_HTTP).await;
            return Err((
                io::Error::other("the client sent plain text to a TLS port"),
                Some(Box::new(stream)),
            ));
        }
        let turn = self.turns.acquire().await;
        let _turn = turn.map_err(|error| (io::Error::other(error), None))?;
        let accepting = self.acceptor.accept(WriteLimited::tcp(stream, write_limit));
        accepting.into_fallible().await.map_err(|(error, stream)| (error, Some(Box::new(stream))))
    }

    fn log_refusal(&self, address: IpAddr, error: &io::Error) {
        let Some(fingerprint) = self.fingerprint.as_ref().filter(|_| is_about_secrets(error))
        else {
            return tracing::debug!("TLS handshake with {address} failed: {error}");
        };
        tracing::warn!(
            "rejected a cluster port connection from {address}: the peer has a different \
             --cluster-secret-file or none, or is not a dulse server (this server's secret has \
             the fingerprint {fingerprint})"
        );
    }

    /// Performs the handshake; `None` if it fails or times out. Writes fail after blocking for `write_limit`.
    pub(super) async fn open(
        &self,
        stream: TcpStream,
        write_limit: Duration,
    ) -> Option<TlsStream<WriteLimited<BudgetedStream>>> {
        let address = stream.peer_addr().ok()?.ip().to_canonical();
        let limit = if self.fingerprint.is_some() {
            MEMBER_HANDSHAKE_LIMIT
        } else {
            CLIENT_HANDSHAKE_LIMIT
        };
        match timeout(limit, self.handshake(stream, write_limit)).await {
            Ok(Ok(stream)) => return Some(stream),
            Ok(Err((error, stream))) => {
                self.log_refusal(address, &error);
                if let Some(stream) = stream {
                    // The connection is dropped whatever the outcome.
                    let _ = timeout(CLOSE_LIMIT, close(*stream)).await;
                }
            }
            Err(_) => {
                tracing::debug!("TLS handshake with {address} timed out after {limit:?}");
            }
        }
        None
    }
}

/// Closes a connection after draining it. Closing a socket with unread data sends a reset, which
/// can discard the error at the peer.
async fn close(mut stream: WriteLimited<BudgetedStream>) -> io::Result<()> {
    stream.shutdown().await?;
    tokio::io::copy(&mut stream.take(MAX_DISCARDED_BYTES), &mut tokio::io::sink()).await?;
    Ok(())
}
