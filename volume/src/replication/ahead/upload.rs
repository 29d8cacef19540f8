//! Streams an upload to the other members of its volume. A member that refuses or stalls is left out.

use std::{io, sync::Arc, time::Duration};

use axum::{body::Body, http::Request, response::Response};
use bytes::Bytes;
use dulse_shared::{
    id::ServerId,
    wire::{Epoch, FeatureLevel, Neighbour},
};
use futures_util::stream;
use tokio::{
    sync::{Semaphore, SemaphorePermit, mpsc, oneshot},
    time::{sleep, timeout},
};

use super::{buffers::ROUTE, receipts::ReceiptGuard};
use crate::{
    engine::{needle_data::NeedleData, volume::Volume},
    io::collector::SPOOLED_ABOVE_BYTES,
    replication::Replicator,
};

/// More uploads than these keep the links of a process busy anyway.
static UPLOADS: Semaphore = Semaphore::const_new(4);
/// Less is kept back, because it may be a field of a form and not its file.
const FIRST_BYTES: usize = 16 << 10;
const QUEUED_CHUNKS: usize = 2;
/// How long a member may take for a chunk.
const CHUNK_LIMIT: Duration = Duration::from_secs(10);
/// And for its response, which waits for all that the sockets have buffered.
const RESPONSE_LIMIT: Duration = Duration::from_secs(30);
const EPOCH_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The default sends nothing. Dropping it frees the members' buffers, unless the record is on its way.
#[derive(Default)]
pub(crate) struct SendAhead(Option<Box<Upload>>);

struct Upload {
    replicator: Replicator,
    volume: Arc<Volume>,
    epoch: Epoch,
    max_len: u64,
    /// The first bytes, until the streams begin.
    first: Option<Vec<u8>>,
    streams: Vec<Stream>,
    receipts: Vec<ReceiptGuard>,
    _permit: SemaphorePermit<'static>,
}

/// Dropping it cancels the request.
struct Stream {
    member: ServerId,
    chunks: mpsc::Sender<Bytes>,
    response: oneshot::Receiver<Response>,
}

impl SendAhead {
    /// For an upload to `volume` whose body has the `announced` length.
    pub(crate) fn new(
        replicator: &Replicator,
        volume: &Arc<Volume>,
        announced: Option<u64>,
    ) -> Self {
        if let Some(max_len) = announced.filter(|len| *len > SPOOLED_ABOVE_BYTES)
            && volume.config().members.len() > 1
            && replicator.store.level().active() >= FeatureLevel::SEND_AHEAD
            && let Ok(permit) = UPLOADS.try_acquire()
        {
            return Self(Some(Box::new(Upload {
                replicator: replicator.clone(),
                volume: volume.clone(),
                epoch: volume.config().epoch,
                max_len,
                first: None,
                streams: Vec::new(),
                receipts: Vec::new(),
                _permit: permit,
            })));
        }
        Self(None)
    }

    /// Begins the data, and discards what was sent before.
    pub(crate) fn begin(&mut self) {
        if let Some(upload) = &mut self.0 {
            (upload.first, upload.streams) = (Some(Vec::new()), Vec::new());
        }
    }

    /// Waits while a member's link is slower than the client's.
    pub(crate) async fn push(&mut self, chunk: &Bytes) {
        if let Some(upload) = &mut self.0 {
            Box::pin(upload.push(chunk.clone())).await;
        }
    }

    /// Waits for the members' receipts. `data` is all that was pushed.
    pub(crate) async fn finish(&mut self, data: &NeedleData) {
        if let Some(upload) = &mut self.0 {
            Box::pin(upload.finish(data)).await;
        }
    }
}

impl Upload {
    async fn push(&mut self, mut chunk: Bytes) {
        if let Some(first) = &mut self.first {
            first.extend_from_slice(&chunk);
            let Some(first) = self.first.take_if(|first| first.len() >= FIRST_BYTES) else {
                return;
            };
            chunk = first.into();
            let config = self.volume.config();
            let neighbours = self.replicator.store.neighbours();
            let others = config.members.iter().skip(1).filter_map(|it| neighbours.find(it.server));
            self.streams = others.map(|member| self.open(member)).collect();
        }
        for stream in std::mem::take(&mut self.streams) {
            if self.unless_stalled(CHUNK_LIMIT, stream.chunks.send(chunk.clone())).await.is_some() {
                self.streams.push(stream);
            }
        }
    }

    async fn finish(&mut self, data: &NeedleData) {
        // This ends every request's body.
        let responses: Vec<_> = self.streams.drain(..).map(|it| (it.member, it.response)).collect();
        for (member, response) in responses {
            if let Some(response) = self.unless_stalled(RESPONSE_LIMIT, response).await {
                self.receipts
                    .extend(self.replicator.receipts.add(data, member, self.epoch, response));
            }
        }
    }

    fn open(&self, Neighbour { server, cluster_url, .. }: Neighbour) -> Stream {
        let (chunks, mut queue) = mpsc::channel(QUEUED_CHUNKS);
        let (mut reply, response) = oneshot::channel();
        let body = stream::poll_fn(move |context| {
            queue.poll_recv(context).map(|it| it.map(io::Result::Ok))
        });
        let path = format!("{ROUTE}?volume={}&len={}", self.volume.id(), self.max_len);
        let request = Request::post(path).body(Body::from_stream(body));
        let peers = self.replicator.peers.clone();
        self.replicator.tasks.spawn_contained(async move {
            tokio::select! {
                () = reply.closed() => {}
                sent = peers.send(&cluster_url, request, Duration::MAX) => match sent {
                    Ok(response) => drop(reply.send(response)),
                    Err(error) => tracing::debug!("cannot send an upload ahead: {error}"),
                },
            }
        });
        Stream { member: server, chunks, response }
    }

    /// Gives up as soon as the masters have excluded a member, so that a failover takes no longer.
    async fn unless_stalled<T, E>(
        &self,
        limit: Duration,
        step: impl Future<Output = Result<T, E>>,
    ) -> Option<T> {
        let epoch_ends = async {
            while self.volume.config().epoch == self.epoch {
                sleep(EPOCH_POLL_INTERVAL).await;
            }
        };
        tokio::select! {
            biased;
            done = timeout(limit, step) => done.ok()?.ok(),
            () = epoch_ends => None,
        }
    }
}
