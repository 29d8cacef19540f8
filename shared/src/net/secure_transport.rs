//! The accepting side of TLS. On a cluster port it is mutual: whoever does not prove to be of this cluster
//! gets nothing to read and no handler to talk to.
//!
//! A handshake happens on the thread of its connection, within a time limit, and so many at a time
//! as memory allows; a connection that says nothing waits outside. Who was refused because of its
//! secret is named in the log.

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

/// From the connection to the end of the handshake, which takes milliseconds between servers.
const MEMBER_HANDSHAKE_LIMIT: Duration = Duration::from_secs(5);
/// A client on a mobile link may need several retransmissions, with pauses of 1, 2, 4 and 8 seconds.
const CLIENT_HANDSHAKE_LIMIT: Duration = Duration::from_secs(20);
/// Handshakes at a time. Each holds at most some 64 KiB of what the other has sent.
const MAX_HANDSHAKES: usize = 4096;
/// How a connection with TLS begins, and what a client is told that begins otherwise.
const TLS_HANDSHAKE: [u8; 1] = [0x16];
const PLAIN_HTTP: &[u8] =
    b"HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\nConnection: close\r\n\r\nthis port \
      requires TLS: use https://, or pass --tls-ca-file to dulse\n";
/// Who was refused has this long to read why.
const CLOSE_LIMIT: Duration = Duration::from_secs(1);
/// What is read meanwhile and thrown away: a request of a peer that believes it got through.
const MAX_DISCARDED_BYTES: u64 = 256 << 10;

/// TLS with members of one cluster, or with clients.
pub(super) struct SecureTransport {
    acceptor: TlsAcceptor,
    /// Of the cluster's secret.
    fingerprint: Option<String>,
    turns: Semaphore,
}

type Refused = (io::Error, Option<WriteLimited<BudgetedStream>>);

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
    ) -> Result<TlsStream<WriteLimited<BudgetedStream>>, Refused> {
        let mut first = [0];
        stream.peek(&mut first).await.map_err(|error| (error, None))?;
        if self.fingerprint.is_none() && first != TLS_HANDSHAKE {
            let mut stream = WriteLimited::tcp(stream, write_limit);
            // Whoever does not hear it sees the connection end.
            let _ = stream.write_all(PLAIN_HTTP).await;
            return Err((
                io::Error::other("the client sent plain text to a TLS port"),
                Some(stream),
            ));
        }
        let turn = self.turns.acquire().await;
        let _turn = turn.map_err(|error| (io::Error::other(error), None))?;
        let accepting = self.acceptor.accept(WriteLimited::tcp(stream, write_limit));
        accepting.into_fallible().await.map_err(|(error, stream)| (error, Some(stream)))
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

    /// Gets to where requests can be read; `None` if there will be none. A write that waits longer
    /// than `write_limit` fails.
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
                    // However it ends, the connection is over.
                    let _ = timeout(CLOSE_LIMIT, close(stream)).await;
                }
            }
            Err(_) => {
                tracing::debug!("TLS handshake with {address} timed out after {limit:?}");
            }
        }
        None
    }
}

/// Says no more, and reads on for a while: closing a connection on which something is still unread
/// may take from the other side what was said to it.
async fn close(mut stream: WriteLimited<BudgetedStream>) -> io::Result<()> {
    stream.shutdown().await?;
    tokio::io::copy(&mut stream.take(MAX_DISCARDED_BYTES), &mut tokio::io::sink()).await?;
    Ok(())
}
