//! Ties the path of framed calls to the types of their requests and responses.

use std::{fmt, future::pending, marker::PhantomData, time::Duration};

use bytes::Bytes;
use serde::{Serialize, de::DeserializeOwned};

use super::{
    client::FrameClient,
    frame::{decode, encode},
};
use crate::{
    net::peer::{PeerClient, PeerError},
    wire::{Code, Problem},
};

/// How the bodies of a route's calls are encoded.
#[derive(Clone, Copy, Debug)]
pub enum Encoding {
    /// A message can gain fields.
    Json,
    /// A message has no field names, so it must serialize every field, whatever its value.
    Binary,
}

/// A route of framed calls, whose requests are `Q` and whose responses are `A`.
pub struct Calls<Q, A> {
    pub path: &'static str,
    /// The server closes the connection of a larger request, which other calls share.
    pub max_request_bytes: usize,
    encoding: Encoding,
    /// Covariant in `Q`, so that a request can borrow its data.
    types: PhantomData<fn() -> (Q, A)>,
}

/// Makes the calls of one route, to any server.
pub struct CallClient<Q, A> {
    route: Calls<Q, A>,
    frames: FrameClient,
}

impl Encoding {
    fn encode(self, message: &impl Serialize) -> Result<Bytes, Problem> {
        match self {
            Self::Json => serde_json::to_vec(message).map(Bytes::from).map_err(invalid),
            Self::Binary => encode(message),
        }
    }

    fn decode<T: DeserializeOwned>(self, body: &[u8]) -> Result<T, Problem> {
        match self {
            Self::Json => serde_json::from_slice(body).map_err(invalid),
            Self::Binary => decode(body),
        }
    }
}

fn invalid(error: serde_json::Error) -> Problem {
    Problem::new(Code::Internal, format!("invalid message between servers: {error}"))
}

impl<Q, A> Calls<Q, A> {
    pub const fn new(path: &'static str, encoding: Encoding, max_request_bytes: usize) -> Self {
        Self { path, max_request_bytes, encoding, types: PhantomData }
    }

    /// Decodes a call's body for `execute`, and encodes its response.
    pub async fn respond<F: Future<Output = Result<A, Problem>>>(
        self,
        body: Bytes,
        execute: impl FnOnce(Q) -> F,
    ) -> Result<Bytes, Problem>
    where
        Q: DeserializeOwned,
        A: Serialize,
    {
        let request = self.encoding.decode(&body)?;
        self.encoding.encode(&execute(request).await?)
    }
}

impl<Q: Serialize, A: DeserializeOwned> CallClient<Q, A> {
    pub fn new(peers: PeerClient, route: Calls<Q, A>) -> Self {
        Self { frames: FrameClient::new(peers, route.path), route }
    }

    /// Sends a call to the server at `address`. Errors have the same meaning as for an HTTP request.
    pub async fn call(&self, address: &str, request: &Q, limit: Duration) -> Result<A, PeerError> {
        self.call_until(address, request, limit, pending()).await
    }

    /// Like [`Self::call`], but abandons the call when `interruption` yields a reason. The error is
    /// a connection error if the connection was still opening, because nothing was sent then.
    pub async fn call_until(
        &self,
        address: &str,
        request: &Q,
        limit: Duration,
        interruption: impl Future<Output = &'static str> + Send,
    ) -> Result<A, PeerError> {
        let Calls { encoding, max_request_bytes, .. } = self.route;
        let refuse = |Problem { code, message }| PeerError::Refused {
            url: self.frames.url(address),
            status: code.status(),
            code: Some(code),
            message,
        };
        let body = encoding.encode(request).map_err(refuse)?;
        if body.len() > max_request_bytes {
            let message = format!("the request exceeds the limit of {max_request_bytes} bytes");
            return Err(refuse(Problem::new(Code::TooLarge, message)));
        }
        let response = self.frames.call_until(address, body, limit, interruption).await?;
        encoding.decode(&response).map_err(|problem| PeerError::Unreadable {
            url: self.frames.url(address),
            reason: problem.message,
        })
    }
}

impl<Q, A> fmt::Debug for CallClient<Q, A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.frames.fmt(f)
    }
}
