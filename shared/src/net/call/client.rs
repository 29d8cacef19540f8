//! The client side of framed calls to one route.
//!
//! Each runtime has its own connection to each server, so a call wakes no other thread. When a
//! caller abandons a call, its connection gets no new calls, because the network may have dropped
//! it. The calls already on that connection still finish. The same happens when the server's name
//! moves to another address.

use std::{collections::HashMap, io, pin::pin, sync::Arc, time::Duration};

use crate::net::peer::{CallError, PeerClient, PeerError, Resolution};
use axum::{
    body::Body,
    http::{Request, header},
};
use bytes::Bytes;
use futures_util::{
    FutureExt, StreamExt, TryStreamExt,
    future::{BoxFuture, ready},
    stream,
};
use hyper::upgrade::{self, Upgraded};
use parking_lot::{Mutex, RwLock};
use tokio::{
    runtime::{self, Handle},
    sync::{mpsc, oneshot},
    time::timeout,
};

use super::frame::{Frame, FrameCodec, Head, MAX_RESPONSE_BYTES, PROTOCOL, Reader};

/// The maximum number of calls that wait to be written to a connection. Further callers wait for a
/// free slot.
const MAX_QUEUED_CALLS: usize = 1_024;
const UPGRADE_LIMIT: Duration = Duration::from_secs(5);

type CallResult = Result<Bytes, PeerError>;

/// Sends the encoded calls of one route, to any server.
#[derive(Debug)]
pub(super) struct FrameClient {
    peers: PeerClient,
    path: &'static str,
    /// The open connections, by runtime and by the server's cluster address.
    connections: RwLock<HashMap<runtime::Id, HashMap<String, Arc<ConnectionHandle>>>>,
}

/// The callers' handle to a [`Connection`]. The connection closes when the handle is dropped.
#[derive(Debug)]
struct ConnectionHandle {
    calls: mpsc::Sender<Call>,
    /// Set before the first call is sent. The lock orders that with the abandonment of a call.
    is_open: Arc<Mutex<bool>>,
    /// Where the server's name led when the connection was opened. `None` for an IP address.
    resolution: Option<Arc<Resolution>>,
}

impl ConnectionHandle {
    fn takes_calls(&self) -> bool {
        !self.calls.is_closed() && self.resolution.as_ref().is_none_or(|it| !it.is_outdated())
    }

    /// The outcome of a call that its caller has dropped.
    fn abandoned(&self, address: &str, reason: &str) -> CallOutcome {
        let error = if *self.is_open.lock() { CallError::Broken } else { CallError::Connect };
        CallOutcome::Returned(Err(unreachable(address, error(reason.to_owned()))))
    }
}

struct Call {
    body: Bytes,
    reply: oneshot::Sender<CallOutcome>,
}

#[derive(Clone)]
enum CallOutcome {
    Returned(CallResult),
    /// The connection ended before the server executed the call.
    NotExecuted,
}

impl FrameClient {
    pub(super) fn new(peers: PeerClient, path: &'static str) -> Self {
        Self { peers, path, connections: RwLock::default() }
    }

    pub(super) fn url(&self, address: &str) -> String {
        self.peers.url(address, self.path)
    }

    /// Sends a call to the server at `address`, and returns the response body.
    pub(super) fn call_until<'a>(
        &'a self,
        address: &'a str,
        body: Bytes,
        limit: Duration,
        interruption: impl Future<Output = &'static str> + Send + 'a,
    ) -> BoxFuture<'a, CallResult> {
        let attempts = async move {
            let mut interruption = pin!(interruption);
            // Try twice, because the server may just have closed an idle connection.
            for _ in 0..2 {
                let link = self.link(address);
                let outcome = tokio::select! {
                    biased;
                    outcome = self.attempt(&link, address, body.clone()) => outcome,
                    // The attempt is dropped by now, so a connection that opens later skips it.
                    reason = &mut interruption => link.abandoned(address, reason),
                };
                if let CallOutcome::Returned(result) = outcome {
                    return result;
                }
            }
            let cause = "the server closed the connection".to_owned();
            Err(unreachable(address, CallError::Connect(cause)))
        };
        let slow = move |_| Err(unreachable(address, CallError::Slow(limit)));
        timeout(limit, attempts).map(move |result| result.unwrap_or_else(slow)).boxed()
    }

    async fn attempt(
        &self,
        link: &Arc<ConnectionHandle>,
        address: &str,
        body: Bytes,
    ) -> CallOutcome {
        let (reply, outcome) = oneshot::channel();
        // Abandoning a call keeps a connection that is still opening: on a slow network, opening
        // may outlast any one call's timeout.
        let was_open = *link.is_open.lock();
        let mut guard = AbandonGuard { client: self, link: was_open.then_some(link) };
        if link.calls.send(Call { body, reply }).await.is_err() {
            return CallOutcome::NotExecuted;
        }
        let outcome = outcome.await.unwrap_or_else(|_| broken(address, "the runtime has stopped"));
        guard.link = None;
        match (&link.resolution, &outcome) {
            (Some(resolution), CallOutcome::Returned(Err(PeerError::Refused { .. }))) => {
                resolution.note_refusal();
            }
            (Some(resolution), _) => resolution.note_request(),
            (None, _) => {}
        }
        outcome
    }

    fn link(&self, address: &str) -> Arc<ConnectionHandle> {
        let runtime = Handle::current();
        if let Some(servers) = self.connections.read().get(&runtime.id())
            && let Some(link) = servers.get(address).filter(|link| link.takes_calls())
        {
            return link.clone();
        }
        self.remove(&|link| !link.takes_calls());
        let (calls, queue) = mpsc::channel(MAX_QUEUED_CALLS);
        let resolution = self.peers.resolution(address);
        let link = Arc::new(ConnectionHandle { calls, is_open: Arc::default(), resolution });
        let connection = Connection {
            is_open: link.is_open.clone(),
            peers: self.peers.clone(),
            address: address.to_owned(),
            path: self.path,
            unanswered: Mutex::default(),
        };
        // Like a pooled HTTP connection, this task ends with its last user and needs no tracking.
        drop(runtime.spawn(connection.run(queue)));
        let mut connections = self.connections.write();
        connections.entry(runtime.id()).or_default().insert(address.to_owned(), link.clone());
        link
    }

    fn remove(&self, is_meant: &dyn Fn(&Arc<ConnectionHandle>) -> bool) {
        self.connections.write().retain(|_, servers| {
            servers.retain(|_, link| !is_meant(link));
            !servers.is_empty()
        });
    }
}

struct AbandonGuard<'a> {
    client: &'a FrameClient,
    /// The connection to take out of use if the call is abandoned. `None` once the call has its
    /// outcome.
    link: Option<&'a Arc<ConnectionHandle>>,
}

impl Drop for AbandonGuard<'_> {
    fn drop(&mut self) {
        if let Some(own) = self.link {
            self.client.remove(&|link| Arc::ptr_eq(link, own));
        }
    }
}

struct Connection {
    is_open: Arc<Mutex<bool>>,
    peers: PeerClient,
    address: String,
    path: &'static str,
    /// The calls that may have been sent and have no response yet, by id.
    unanswered: Mutex<HashMap<u64, oneshot::Sender<CallOutcome>>>,
}

impl Connection {
    async fn run(self, mut queue: mpsc::Receiver<Call>) {
        let unsent = match self.open().await {
            Ok(connection) => {
                *self.is_open.lock() = true;
                let sent = self.exchange(connection, &mut queue).await;
                // Close the queue first, so that a caller that retries gets a new connection.
                queue.close();
                for (_, reply) in self.unanswered.lock().drain() {
                    drop(reply.send(sent.clone()));
                }
                CallOutcome::NotExecuted
            }
            Err(error) => CallOutcome::Returned(Err(self.never_sent(error))),
        };
        queue.close();
        while let Some(call) = queue.recv().await {
            drop(call.reply.send(unsent.clone()));
        }
    }

    async fn open(&self) -> Result<Upgraded, PeerError> {
        let request = Request::get(self.path)
            .header(header::CONNECTION, "upgrade")
            .header(header::UPGRADE, PROTOCOL)
            .body(Body::empty());
        let response = self.peers.send(&self.address, request, UPGRADE_LIMIT).await?;
        let upgraded = upgrade::on(response).await;
        upgraded.map_err(|error| unreachable(&self.address, CallError::Connect(error.to_string())))
    }

    /// Reports a failed HTTP upgrade as a connection error, so that callers know that their call
    /// was never sent, instead of treating its outcome as unknown.
    fn never_sent(&self, error: PeerError) -> PeerError {
        let cause = match &error {
            PeerError::Unreachable { source, .. } if !source.is_connect() => source.to_string(),
            PeerError::Refused { status: 500.., .. } => error.to_string(),
            _ => return error,
        };
        unreachable(&self.address, CallError::Connect(cause))
    }

    /// Sends calls and delivers responses until the connection ends. Returns the outcome for the
    /// calls that got no response.
    async fn exchange(
        &self,
        connection: Upgraded,
        queue: &mut mpsc::Receiver<Call>,
    ) -> CallOutcome {
        let (reader, writer) = FrameCodec::new(MAX_RESPONSE_BYTES).attach(connection);
        let mut id = 0;
        let calls = stream::poll_fn(|context| queue.poll_recv(context));
        let requests = calls.filter(|call| ready(!call.reply.is_closed())).map(|call| {
            id += 1;
            self.unanswered.lock().insert(id, call.reply);
            Ok(Frame { head: Head::Request { id }, body: call.body })
        });
        let ended = tokio::select! {
            // Read first, so that nothing is written to a connection that is known to be closed.
            biased;
            ended = self.receive(reader) => ended,
            // Writing ends without an error only when no caller is left.
            ended = requests.forward(writer) => ended,
        };
        ended.map_or_else(|error| broken(&self.address, error), |()| CallOutcome::NotExecuted)
    }

    /// Delivers responses until the server's last frame.
    async fn receive(&self, mut reader: Reader) -> io::Result<()> {
        while let Some(Frame { head, body }) = reader.try_next().await? {
            let (id, result) = match head {
                Head::Response { id } => (id, Ok(body)),
                Head::Error { id, code, message } => {
                    let url = self.peers.url(&self.address, self.path);
                    let status = code.status();
                    (id, Err(PeerError::Refused { url, status, code: Some(code), message }))
                }
                Head::Closing => return Ok(()),
                Head::Request { .. } => return Err(io::Error::other("the server sent a request")),
            };
            if let Some(reply) = self.unanswered.lock().remove(&id) {
                // The caller may be gone.
                drop(reply.send(CallOutcome::Returned(result)));
            }
        }
        Err(io::ErrorKind::UnexpectedEof.into())
    }
}

fn broken(address: &str, cause: impl ToString) -> CallOutcome {
    CallOutcome::Returned(Err(unreachable(address, CallError::Broken(cause.to_string()))))
}

fn unreachable(address: &str, source: CallError) -> PeerError {
    PeerError::Unreachable { url: address.to_owned(), source }
}
