//! Streams an upload to the other members of its volume. A member that refuses or stalls is left out.

use std::{io, sync::Arc, time::Duration};

use axum::{body::Body, response::Response};
use bytes::Bytes;
use dulse_shared::{
    id::ServerId,
    wire::{Epoch, Neighbour},
};
use futures_util::stream;
use tokio::{
    sync::{Semaphore, SemaphorePermit, mpsc, oneshot},
    time::{sleep, timeout},
};

use super::{
    buffers::{AheadQuery, ROUTE},
    receipts::ReceiptGuard,
};
use crate::{
    engine::{needle_data::NeedleData, volume::Volume},
    io::{collector::SPOOLED_ABOVE_BYTES, randomness::looks_random},
    replication::Replicator,
};

/// Limits the uploads that this process sends ahead concurrently. More uploads than this keep its
/// network links busy anyway.
static UPLOADS: Semaphore = Semaphore::const_new(4);
/// The number of bytes that must arrive before sending starts. Anything shorter may be a form's
/// field and not its file.
const FIRST_BYTES: usize = 16 << 10;
const QUEUED_CHUNKS: usize = 2;
/// How long a member may take to accept one chunk.
const CHUNK_LIMIT: Duration = Duration::from_secs(10);
/// How long a member may take to respond after the last chunk. It must first receive all that the
/// sockets have buffered.
const RESPONSE_LIMIT: Duration = Duration::from_secs(30);
const EPOCH_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Streams one upload to the volume's other members while it arrives. The default value sends
/// nothing. Dropping it frees the members' buffers, unless the record is already being sent.
#[derive(Default)]
pub(crate) struct SendAhead(Option<Box<Upload>>);

struct Upload {
    replicator: Replicator,
    volume: Arc<Volume>,
    epoch: Epoch,
    max_len: u64,
    /// Whether the upload is compressed unless it is random. The members would then get it twice.
    may_compress: bool,
    /// The upload's first bytes, which are held back until the streams begin.
    first: Option<Vec<u8>>,
    streams: Vec<Stream>,
    receipts: Vec<ReceiptGuard>,
    _permit: SemaphorePermit<'static>,
}

/// The request that streams an upload to one member. Dropping it cancels the request.
struct Stream {
    member: ServerId,
    chunks: mpsc::Sender<Bytes>,
    response: oneshot::Receiver<Response>,
}

impl SendAhead {
    /// Prepares to send ahead an upload to `volume` whose body has the `announced` length. Only a
    /// large upload to a replicated volume is sent, and with `may_compress` only a random one.
    pub(crate) fn new(
        replicator: &Replicator,
        volume: &Arc<Volume>,
        announced: Option<u64>,
        may_compress: bool,
    ) -> Self {
        if let Some(max_len) = announced.filter(|len| *len > SPOOLED_ABOVE_BYTES)
            && volume.config().members.len() > 1
            && let Ok(permit) = UPLOADS.try_acquire()
        {
            return Self(Some(Box::new(Upload {
                replicator: replicator.clone(),
                volume: volume.clone(),
                epoch: volume.config().epoch,
                max_len,
                may_compress,
                first: None,
                streams: Vec::new(),
                receipts: Vec::new(),
                _permit: permit,
            })));
        }
        Self(None)
    }

    /// Starts the file's data, and discards anything that was sent before.
    pub(crate) fn begin(&mut self) {
        if let Some(upload) = &mut self.0 {
            (upload.first, upload.streams) = (Some(Vec::new()), Vec::new());
        }
    }

    /// Sends a chunk to the members. Waits if a member's link is slower than the client's.
    pub(crate) async fn push(&mut self, chunk: &Bytes) {
        if let Some(upload) = &mut self.0 {
            Box::pin(upload.push(chunk.clone())).await;
        }
    }

    /// Ends the streams, and waits for the members' receipts. `data` must be everything that was
    /// pushed.
    pub(crate) async fn finish(&mut self, data: &NeedleData) {
        if let Some(upload) = &mut self.0 {
            Box::pin(upload.finish(data)).await;
        }
    }

    /// Whether a member has the upload's data, once the upload is finished.
    pub(crate) fn was_received(&self) -> bool {
        self.0.as_ref().is_some_and(|upload| !upload.receipts.is_empty())
    }
}

impl Upload {
    async fn push(&mut self, mut chunk: Bytes) {
        // An upload that arrives all at once gains nothing from a head start.
        if chunk.len() as u64 > SPOOLED_ABOVE_BYTES {
            self.first = None;
        }
        if let Some(first) = &mut self.first {
            first.extend_from_slice(&chunk);
            let Some(first) = self.first.take_if(|first| first.len() >= FIRST_BYTES) else {
                return;
            };
            chunk = first.into();
            if self.may_compress && !looks_random(&chunk.clone().into()).unwrap_or(true) {
                return;
            }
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
        // Dropping the chunk senders ends every request's body.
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
        let route = ROUTE.with(&AheadQuery { volume: self.volume.id(), len: self.max_len });
        let peers = self.replicator.peers.clone();
        self.replicator.tasks.spawn_contained(async move {
            tokio::select! {
                () = reply.closed() => {}
                sent = peers.stream(&cluster_url, route, Body::from_stream(body), Duration::MAX) => match sent {
                    Ok(response) => drop(reply.send(response)),
                    Err(error) => tracing::debug!("cannot send an upload ahead: {error}"),
                },
            }
        });
        Stream { member: server, chunks, response }
    }

    /// Awaits `step`, and returns `None` if it fails, times out or the epoch ends. Giving up with
    /// the epoch keeps an excluded member from prolonging a failover.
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
