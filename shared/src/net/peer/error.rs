//! The errors of calls to other servers.

use std::{error::Error, time::Duration};

use crate::{
    net::cluster_trust::{Distrust, causes},
    wire::Code,
};

/// Why a call to a peer failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum PeerError {
    /// A connection failure or a timeout. The request may have taken effect, unless [`CallError::is_connect`].
    #[error("cannot reach {url}: {source}")]
    Unreachable {
        /// The peer's `host:port`.
        url: String,
        #[source]
        source: CallError,
    },
    /// The cluster secrets do not match. The request had no effect.
    #[error("{address} {distrust}")]
    Distrust {
        /// The peer's `host:port`.
        address: String,
        distrust: Distrust,
    },
    /// The peer returned an error status.
    #[error("{}{message}", refusal_prefix(.url, *.status, *.code))]
    Refused {
        /// The request URL.
        url: String,
        status: u16,
        /// The error code, if the response has one.
        code: Option<Code>,
        /// The peer's error message.
        message: String,
    },
    /// The response is malformed or too large.
    #[error(
        "invalid response from {url} ({reason}): check that the address belongs to a dulse server"
    )]
    Unreadable {
        /// The peer's `host:port`.
        url: String,
        reason: String,
    },
}

impl PeerError {
    /// Whether the connection was refused, which shows that the peer is down and not merely slow.
    pub fn is_refused_connection(&self) -> bool {
        matches!(self, Self::Unreachable { source: CallError::NobodyListens(_), .. })
    }
}

/// What precedes a peer's error message. The leader's refusal of an operator's request needs nothing,
/// because it is written for that operator.
fn refusal_prefix(url: &str, status: u16, code: Option<Code>) -> String {
    if url.contains("/admin/") && matches!(code, Some(Code::BadRequest | Code::Conflict)) {
        String::new()
    } else {
        format!("{url} returned {status}: ")
    }
}

/// Why no response was received.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum CallError {
    /// The HTTP request could not be built.
    #[error("{0}")]
    Request(String),
    /// The connection or the TLS handshake failed.
    #[error("{0}")]
    Connect(String),
    /// The connection was refused: no process listens on the port.
    #[error("{0}")]
    NobodyListens(String),
    /// The connection closed before the response was complete.
    #[error("connection lost: {0}")]
    Broken(String),
    /// The call timed out.
    #[error("request timed out after {0:?}")]
    Slow(Duration),
}

impl CallError {
    pub fn is_timeout(&self) -> bool {
        matches!(self, Self::Slow(_))
    }

    /// Whether the request was certainly never sent.
    pub fn is_connect(&self) -> bool {
        matches!(self, Self::Request(_) | Self::Connect(_) | Self::NobodyListens(_))
    }
}

pub(super) fn unreachable(address: &str, source: CallError) -> PeerError {
    PeerError::Unreachable { url: address.to_owned(), source }
}

/// Returns the message of an error's root cause. The errors that wrap it add length but no
/// information.
pub(super) fn innermost(error: &(dyn Error + 'static)) -> String {
    causes(error).last().map_or_else(String::new, ToString::to_string)
}
