//! The sending side of replication: runs the outbox's jobs, and streams each send queue over one
//! connection.

use std::{io, num::NonZeroU64, ops::Range, sync::Arc, time::Duration};

use axum::body::Body;
use bytes::Bytes;
use dulse_shared::{
    id::{LogIndex, ServerId, VolumeId},
    net::{
        peer::PeerClient,
        route::{self, Post},
        routes,
        tasks::Tasks,
    },
    pacer::Pacer,
    wire::{Epoch, Neighbour, queries::EpochQuery},
};
use futures_util::{StreamExt, future::join_all, stream};
use serde::{Deserialize, Serialize};
use tokio::{sync::mpsc::UnboundedReceiver, time::timeout};
use tokio_util::task::{TaskTracker, task_tracker::TaskTrackerToken};

use super::{
    ahead::{Buffers, Receipts},
    frame,
    member_scrub::MemberScrubs,
    repair::{Repairs, repair_needles},
    transfer::{InProgress, transfer_volume},
    unreadable::{FailedRead, FailedReads, watch},
};
use crate::{
    disk::ZeroFilled,
    engine::{
        log::{Job, Outgoing, Records, SendQueue},
        moving::move_target,
        records::Scanner,
        volume::Volume,
    },
    format::CURRENT_VERSION,
    io::blocking::on_blocking_pool,
    replica::{Message, MessageBody, Segment},
    store::{Store, copy_states::note_copy_error},
};

/// How long a replication connection may be idle before it is closed.
const IDLE: Duration = Duration::from_secs(60);
/// How long a stopping server waits for the writes in progress.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a member has to report its epoch, or else it does not confirm a read.
const CONFIRM_TIMEOUT: Duration = Duration::from_millis(500);
/// The size at which a batch is split into several messages, because the receiver buffers each
/// message in memory.
const MESSAGE_BYTES: u64 = 512 << 10;

/// The route that takes a stream of messages for one replica.
pub(super) const LOG_ROUTE: Post<route::Stream, route::Stream, LogStreamQuery> =
    Post::new("/replica/log");

#[derive(Serialize, Deserialize)]
pub(super) struct LogStreamQuery {
    pub(super) volume: VolumeId,
    pub(super) from: ServerId,
    pub(super) to: Option<ServerId>,
}

/// Runs the replication jobs of all volumes, with one connection per send queue and one per file
/// transfer.
#[derive(Clone, Debug)]
pub struct Replicator {
    pub(crate) store: Store,
    pub(crate) peers: PeerClient,
    pub(crate) tasks: Tasks,
    pub(super) transferring: Arc<InProgress>,
    pub(super) repairing: Arc<Repairs>,
    pub(crate) failed_reads: Arc<FailedReads>,
    /// The scrubs that foreign replicas await. Held while surplus replicas are removed.
    pub(super) removing: Arc<tokio::sync::Mutex<MemberScrubs>>,
    /// The rate limit for repair traffic.
    pub(crate) rate: Arc<Pacer>,
    pub(super) buffers: Buffers,
    pub(super) receipts: Receipts,
    /// The client writes in progress.
    writes: TaskTracker,
}

impl Replicator {
    /// A replicator for `store`. `repair_rate` is in bytes per second.
    pub fn new(store: Store, peers: PeerClient, tasks: Tasks, repair_rate: NonZeroU64) -> Self {
        let rate = Arc::new(Pacer::new(repair_rate));
        let (transferring, repairing, removing) = Default::default();
        Self {
            store,
            peers,
            tasks,
            transferring,
            repairing,
            failed_reads: Arc::default(),
            removing,
            rate,
            buffers: Buffers::default(),
            receipts: Receipts::default(),
            writes: TaskTracker::new(),
        }
    }

    /// Counts a client write as in progress until the token is dropped.
    pub(crate) fn begin_write(&self) -> TaskTrackerToken {
        self.writes.token()
    }

    /// Resolves when the server is stopping and its writes in progress have finished. Replication
    /// must run until then, because those writes need the other members, and the other members'
    /// writes need this server.
    pub(super) async fn stopped(&self) {
        self.tasks.stopped().await;
        self.writes.close();
        drop(timeout(DRAIN_TIMEOUT, self.writes.wait()).await);
    }

    pub(crate) async fn run(self, mut jobs: UnboundedReceiver<Job>) {
        loop {
            let job = tokio::select! {
                job = jobs.recv() => job,
                () = self.stopped() => None,
            };
            let replicator = self.clone();
            match job {
                Some(Job::Carry(queue)) => {
                    self.tasks.spawn_in_background(replicator.send_queue(queue))
                }
                Some(Job::Copy { volume, from }) => {
                    self.tasks.spawn_in_background(transfer_volume(replicator, volume, from));
                }
                Some(Job::Mend { volume, suspect }) => {
                    self.tasks.spawn_in_background(repair_needles(replicator, volume, suspect));
                }
                None => return,
            }
        }
    }

    /// Whether all other replicas respond and know no newer epoch. This replica is then current,
    /// and may serve a read without a lease. `None` if none of them responds.
    pub(crate) async fn confirm(&self, volume: &Volume) -> Option<bool> {
        let config = volume.config();
        let (others, all) = self.store.neighbours().others(volume);
        let requests = others.iter().map(|other| async move {
            let route = routes::REPLICA_EPOCH
                .with(&EpochQuery { volume: volume.id(), to: Some(other.server) });
            self.peers.fetch(&other.cluster_url, route, CONFIRM_TIMEOUT).await
        });
        let epochs: Vec<Epoch> = join_all(requests).await.into_iter().flatten().collect();
        let newest = epochs.iter().max()?;
        Some(epochs.len() == all && *newest <= config.epoch)
    }

    /// Streams a queue to its server until it is idle. After a failure, the volume is marked as
    /// stuck.
    async fn send_queue(self, queue: SendQueue) {
        let SendQueue { volume, to, .. } = queue;
        let overflow = queue.backlog.overflow.clone();
        let Some(Neighbour { cluster_url: address, .. }) = self.store.neighbours().find(to) else {
            tracing::warn!(
                "cannot replicate volume {volume} to server {to}: no master has reported its \
                 address"
            );
            return self.store.note_stuck(volume, to);
        };
        let route =
            LOG_ROUTE.with(&LogStreamQuery { volume, from: self.store.server(), to: Some(to) });
        let replicator = self.clone();
        let sender = OutgoingStream { replicator: self.clone(), queue, records: None, left: None };
        // End the body when the server stops: the connection outlives this task, and would keep the
        // volume's files open.
        let stopped = async move { replicator.stopped().await };
        let body =
            Body::from_stream(stream::try_unfold(sender, OutgoingStream::next).take_until(stopped));
        let sent = tokio::select! {
            biased;
            () = overflow.cancelled() => Err("the send queue is full".to_owned()),
            sent = self.peers.stream(&address, route, body, Duration::MAX) => sent.map(drop).map_err(|e| e.to_string()),
            () = self.stopped() => return,
        };
        if let Err(error) = sent {
            tracing::info!(
                "replication of volume {volume} to server {to} was interrupted: {error}"
            );
            note_copy_error(&self.store, volume, &error);
            self.store.note_stuck(volume, to);
        }
    }
}

/// A message with its records.
type Part = (Message, Records);

/// The state of one outgoing stream.
struct OutgoingStream {
    replicator: Replicator,
    queue: SendQueue,
    /// The unsent bytes of the current message's records.
    records: Option<Records>,
    /// The remainder of a batch that was split.
    left: Option<Part>,
}

impl OutgoingStream {
    async fn next(mut self) -> io::Result<Option<(Bytes, Self)>> {
        if let Some(Records { dat, mut range }) = self.records.take() {
            let piece = frame::next_piece(dat.clone(), &mut range).await.inspect_err(|_| {
                let records = Records { dat: dat.clone(), range: range.clone() };
                watch(&self.replicator, self.queue.volume, FailedRead::of_piece(records));
            })?;
            self.records = (!range.is_empty()).then_some(Records { dat, range });
            return Ok(Some((piece, self)));
        }
        let outgoing = loop {
            let outgoing = match self.left.take() {
                Some((message, records)) => Some(Outgoing { message, records: Some(records) }),
                None => self.receive().await?,
            };
            match outgoing {
                None => return Ok(None),
                Some(Outgoing { message, .. }) if self.is_obsolete(&message) => {}
                Some(outgoing) => break outgoing,
            }
        };
        let Outgoing { mut message, mut records } = outgoing;
        let has_several = matches!(message.word, MessageBody::Batch { run, .. } if run.count > 1);
        let Replicator { receipts, tasks, .. } = &self.replicator;
        if let Some(record) = records.as_ref().filter(|_| !has_several)
            && let Some(abridged) = receipts.redeem(record, self.queue.to, message.epoch, tasks)
        {
            let ends = abridged.head.len() as u64 + len(&abridged.tail.range);
            let head = frame::head(message, Some(abridged.buffer), ends)?;
            self.records = Some(abridged.tail);
            return Ok(Some(([head, abridged.head].concat().into(), self)));
        }
        let is_long = |records: &mut Records| has_several && len(&records.range) > MESSAGE_BYTES;
        if let Some(whole) = records.take_if(is_long) {
            let batch = message.clone();
            match on_blocking_pool(move || split(batch, whole)).await {
                Ok((first, rest)) => {
                    (message, records, self.left) = (first.0, Some(first.1), rest);
                }
                // The receiver rejects a batch without its records, and asks for a file transfer.
                Err(error) => tracing::warn!(
                    "cannot send the log of volume {} to server {}: {error}",
                    self.queue.volume,
                    self.queue.to
                ),
            }
        }
        if let Some(records) = records.as_ref().filter(|_| self.is_paced(&message)) {
            self.replicator.rate.take(len(&records.range)).await;
        }
        let head = frame::head(message, None, records.as_ref().map_or(0, |r| len(&r.range)))?;
        // Zeros for a bad sector fail the receiver's verification, with the same result.
        self.records = records
            .map(|Records { dat, range }| Records { dat: Arc::new(ZeroFilled::new(dat)), range });
        Ok(Some((head, self)))
    }

    /// Whether the repair rate applies to a message. It does not to the end of a move, for which
    /// clients' writes wait.
    fn is_paced(&self, message: &Message) -> bool {
        let volume = || self.replicator.store.volume(self.queue.volume);
        is_repair(message) && volume().is_none_or(|volume| move_target(&volume).is_none())
    }

    /// Whether the message is catch-up traffic of an epoch that has ended.
    fn is_obsolete(&self, message: &Message) -> bool {
        let now =
            self.replicator.store.volume(self.queue.volume).map(|volume| volume.config().epoch);
        is_repair(message) && now.is_none_or(|now| now > message.epoch)
    }

    /// Returns the next queued message, or `None` after the idle timeout. A message that is queued
    /// just as the queue closes is lost, which is reported as an error.
    async fn receive(&mut self) -> io::Result<Option<Outgoing>> {
        if let Ok(outgoing) = timeout(IDLE, self.queue.parcels.recv()).await {
            return Ok(outgoing.inspect(|_| self.queue.backlog.release()));
        }
        self.queue.parcels.close();
        match self.queue.parcels.try_recv() {
            Ok(_) => Err(io::Error::other(
                "cannot replicate new writes: they were queued while the idle replication \
                 connection was closing",
            )),
            Err(_) => Ok(None),
        }
    }
}

/// Whether the message carries records of an earlier epoch. Only those are rate limited, so new
/// writes never wait for repairs.
fn is_repair(message: &Message) -> bool {
    matches!(message.word, MessageBody::Batch { run, .. } if run.written < message.epoch)
}

fn len(range: &Range<u64>) -> u64 {
    range.end - range.start
}

/// Splits a batch at the first record boundary at or after `MESSAGE_BYTES`. Only record heads are
/// read: the receiver verifies the records.
fn split(message: Message, records: Records) -> io::Result<(Part, Option<Part>)> {
    let MessageBody::Batch { run, committed } = message.word else {
        return Ok(((message, records), None));
    };
    let Records { dat, range } = records;
    let mut scanner =
        Scanner::new(&*dat, CURRENT_VERSION, range.start, range.start, range.end).in_small_steps();
    let mut count = 0;
    let mut middle = range.start;
    while middle < range.end && middle - range.start < MESSAGE_BYTES {
        let head = scanner.head_at(middle)?.map_err(io::Error::other)?;
        count += 1;
        middle += head.record_len();
        if middle > range.end || (count == run.count) != (middle == range.end) {
            return Err(io::Error::other("a record's length is corrupt"));
        }
    }
    let part = |first: LogIndex, count| Message {
        epoch: message.epoch,
        word: MessageBody::Batch { run: Segment { first, count, ..run }, committed },
    };
    let first = Records { dat: dat.clone(), range: range.start..middle };
    let rest = (middle < range.end).then(|| {
        let range = middle..range.end;
        (part(run.first.after(count), run.count - count), Records { dat, range })
    });
    Ok(((part(run.first, count), first), rest))
}
