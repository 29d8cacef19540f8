//! A volume's writer thread, which commits the queued writes in batches.
//!
//! This is group commit: while one batch is synced, the next gathers in the queue. Clients that
//! were just acknowledged tend to write again at once, so the thread waits for as many writers as
//! it last saw. It never waits longer than a commit takes, and not at all for a single writer: see
//! `BatchPacing`.
//!
//! The thread starts on demand and exits when idle. A queued write completes even if its client
//! disconnects.

use std::{io, sync::Arc, time::Duration};

use dulse_shared::{
    clock::BootTime,
    id::LogIndex,
    net::{
        connection_threads::{block_alone, is_alone},
        reply::send_all,
    },
};
use parking_lot::MutexGuard;
use tokio::{
    runtime::Handle,
    sync::oneshot::{self, error::TryRecvError},
    time::timeout,
};

use super::{
    batching::{AppendWindow, BATCH_WRITES},
    progress::{CHECK_INTERVAL, StallTimer, note_message},
    queue::{Client, Incoming, NextWork, NotQueued, Outcome, QueuedWrite},
    volume_log::Log,
    write::{PutCondition, Write, WriteError, Written},
};
use crate::engine::volume::Volume;

/// The size from which a batch counts as full. Its sync time is dominated by its bytes, so waiting
/// for more writes saves little.
const FULL_BATCH_BYTES: u64 = 1 << 20;
/// The maximum time for which unreplicated writes are delayed to share a sync, unless the disk is
/// slow.
const MAX_BATCH_DELAY: Duration = Duration::from_millis(2);
/// The maximum batching delay on a slow disk, where a write may be delayed by a quarter of a
/// commit's duration.
const MAX_SLOW_BATCH_DELAY: Duration = Duration::from_millis(20);
/// The ratio of a replicated commit's duration to that of its local part. It includes a sync on
/// each side, and the messages between them.
const REPLICATED_COMMIT_FACTOR: u32 = 3;
/// The duration above which a commit counts as slow. The next batch then waits for the other
/// members' acknowledgements.
const SLOW_COMMIT: Duration = Duration::from_millis(5);
/// The time without progress after which a follower counts as stalled. A follower that waits for a
/// slow disk reports that as progress.
const REPLICA_TIMEOUT: Duration = Duration::from_secs(5);
/// The slowest rate at which a follower is expected to write and sync. `REPLICA_TIMEOUT` grows by
/// one second for this many uncommitted bytes.
const SLOWEST_BYTES_A_SECOND: u64 = 16 << 20;
/// How often the thread checks for a stalled follower while records are uncommitted.
const IDLE_WITH_PENDING: Duration = Duration::from_millis(250);
/// How long uncommitted records are kept in their upload buffers. After that they are sent from the
/// file.
const BUFFERS_KEPT_FOR: Duration = Duration::from_secs(10);
/// The polling interval of `enqueue_all`.
const PAUSE: Duration = Duration::from_millis(1);
/// The idle time after which the writer thread trims and checkpoints the volume's files, and exits.
const IDLE: Duration = Duration::from_secs(10);

/// Queues a write for the volume's writer thread, and waits for its outcome.
pub async fn enqueue(volume: &Arc<Volume>, write: Write) -> Result<Written, WriteError> {
    enqueue_if(volume, write, None).await
}

/// Like [`enqueue`], with the condition of a put.
///
/// A small write to an idle, unreplicated volume commits inline if its connection has the calling
/// thread to itself: waking the writer thread and being woken by it can take as long as the sync.
/// The price is that a hung disk blocks the calling thread and its idle connections. The writer
/// thread keeps running, and still trims and checkpoints when idle.
pub(crate) async fn enqueue_if(
    volume: &Arc<Volume>,
    write: Write,
    condition: Option<PutCondition>,
) -> Result<Written, WriteError> {
    let is_only_replica = volume.config().members.len() == 1;
    let may_commit_inline =
        is_only_replica && !write.is_large() && is_alone() && !volume.dir.liveness().is_stalled();
    let receiver = if may_commit_inline && volume.queue.is_idle() {
        block_alone(|| commit_inline(volume, write, condition))
    } else {
        push(volume, write, condition, Some(Handle::current()))
    }?;
    await_outcome(volume, receiver, is_only_replica).await
}

async fn await_outcome(
    volume: &Volume,
    receiver: oneshot::Receiver<Outcome>,
    is_only_replica: bool,
) -> Result<Written, WriteError> {
    // Only a replicated write needs a timeout: it may wait for a member that has failed.
    let outcome = if is_only_replica {
        receiver.await.ok()
    } else {
        await_while_progressing(volume, receiver).await
    };
    outcome.unwrap_or(Err(WriteError::Unknown(volume.id())))
}

async fn await_while_progressing(
    volume: &Volume,
    mut receiver: oneshot::Receiver<Outcome>,
) -> Option<Outcome> {
    let mut timer = StallTimer::start(volume);
    loop {
        match timeout(CHECK_INTERVAL, &mut receiver).await {
            Ok(outcome) => return outcome.ok(),
            Err(_) if timer.has_expired(CHECK_INTERVAL) => return None,
            Err(_) => {}
        }
    }
}

/// Commits on the calling thread. Queues the write instead if the log is locked or a checkpoint is
/// due.
fn commit_inline(
    volume: &Arc<Volume>,
    write: Write,
    condition: Option<PutCondition>,
) -> Result<oneshot::Receiver<Outcome>, WriteError> {
    let is_free = |log: &MutexGuard<'_, Log>| !log.is_checkpoint_due(volume);
    let Some(mut log) = volume.log.try_lock().filter(is_free) else {
        return push(volume, write, condition, Some(Handle::current()));
    };
    let _panic_guard = PanicGuard(volume);
    let (client, receiver) = Client::new(None);
    let at = volume.clock().boot();
    let responses = log.commit_batch(volume, vec![QueuedWrite { write, condition, client, at }]);
    drop(log);
    send_all(responses);
    Ok(receiver)
}

/// Queues several writes like [`enqueue`], and returns their outcomes. Blocks, so it must not run
/// on a runtime thread.
pub(in crate::engine) fn enqueue_all(
    volume: &Arc<Volume>,
    writes: Vec<Write>,
) -> Vec<Result<Written, WriteError>> {
    let pushed: Vec<_> = writes.into_iter().map(|write| push(volume, write, None, None)).collect();
    let mut timer = StallTimer::start(volume);
    let mut wait = |mut receiver: oneshot::Receiver<Outcome>| loop {
        match receiver.try_recv() {
            Ok(outcome) => return outcome,
            // A failed member can delay the commit for hours.
            Err(TryRecvError::Empty) if !timer.has_expired(PAUSE) => std::thread::sleep(PAUSE),
            Err(_) => return Err(WriteError::Unknown(volume.id())),
        }
    };
    pushed.into_iter().map(|receiver| wait(receiver?)).collect()
}

fn push(
    volume: &Arc<Volume>,
    write: Write,
    condition: Option<PutCondition>,
    runtime: Option<Handle>,
) -> Result<oneshot::Receiver<Outcome>, WriteError> {
    let (client, receiver) = Client::new(runtime);
    let queued = QueuedWrite { write, condition, client, at: volume.clock().boot() };
    let pushed = volume.queue.push(queued, || spawn_thread(volume.clone()));
    if pushed.is_err() {
        volume.check_takes_deletes()?;
        return Err(WriteError::Overloaded(volume.id()));
    }
    Ok(receiver)
}

/// Queues a replication message for the volume's writer thread.
pub fn deliver(volume: &Arc<Volume>, incoming: Incoming) -> Result<(), NotQueued> {
    note_message(volume, &incoming.message);
    volume.queue.push_incoming(incoming, || spawn_thread(volume.clone()))
}

/// Rejects further writes, processes the queued ones, and trims and checkpoints the files. Clients
/// whose records are still uncommitted get an unknown outcome.
pub fn close(volume: &Volume) {
    volume.queue.drain();
    let mut log = volume.log();
    log.fail_waiters(volume, LogIndex::default());
    let responses = std::mem::take(&mut log.responses);
    drop(log);
    send_all(responses);
    rest(volume);
}

/// An estimate of the number of concurrent writers, and of how long it pays to wait for them.
///
/// Without this wait the clients split into two groups that alternate, each queueing during the
/// other's sync, which doubles the number of syncs.
#[derive(Debug, Default)]
struct BatchPacing {
    /// The number of writes to wait for: those that were unacknowledged or queued when the last
    /// batch ended. 0 means no wait.
    expected: usize,
    /// The duration of the last commit.
    commit: Duration,
}

impl BatchPacing {
    /// The estimate after a batch of `bytes` that took `commit`, with `seen` concurrent writers.
    fn after(seen: usize, bytes: u64, commit: Duration) -> Self {
        // A batch that is full, by count or by bytes, gains nothing from more writes.
        let expected = if bytes >= FULL_BATCH_BYTES { 0 } else { seen.min(BATCH_WRITES) };
        Self { expected, commit }
    }

    /// How long the next batch waits for the expected writes.
    fn delay(&self, is_replicated: bool) -> Duration {
        let factor = if is_replicated { REPLICATED_COMMIT_FACTOR } else { 1 };
        let delay = self.commit.min(MAX_BATCH_DELAY) * factor;
        // Wait longer on a slow disk, where a write that just misses one sync has to wait for two.
        delay.max((self.commit / 4).min(MAX_SLOW_BATCH_DELAY))
    }
}

fn spawn_thread(volume: Arc<Volume>) -> io::Result<()> {
    let name = format!("volume-{}", volume.id());
    std::thread::Builder::new().name(name).spawn(move || run(&volume))?;
    Ok(())
}

/// The writer thread's main loop.
fn run(volume: &Volume) {
    let _panic_guard = PanicGuard(volume);
    let mut pace = BatchPacing::default();
    loop {
        let (has_pending, window, delay) = {
            let log = volume.log();
            (log.pending.len() > 0, log.pending.window(), pace.delay(!log.replica.is_alone()))
        };
        // A volume that cannot commit refuses its queued writes at once.
        let is_stopped = window != AppendWindow::OPEN && !volume.condition().takes_deletes();
        let window = if is_stopped { AppendWindow::OPEN } else { window };
        let idle = if has_pending { IDLE_WITH_PENDING } else { IDLE };
        match volume.queue.next(window, pace.expected, delay, idle) {
            NextWork::Batch(batch) => {
                let len = batch.len();
                let start = volume.clock().boot();
                observe_waits(volume, &batch, start);
                let bytes: u64 = batch.iter().map(|queued| queued.write.weight()).sum();
                let responses = volume.log().commit_batch(volume, batch);
                send_all(responses);
                let commit = volume.clock().since(start);
                // The writers of earlier batches may still wait for other members.
                let unacknowledged = len.max(volume.log().pending.len());
                pace = BatchPacing::after(unacknowledged + volume.queue.len(), bytes, commit);
                if commit > SLOW_COMMIT && bytes < FULL_BATCH_BYTES {
                    await_acknowledgements(volume, commit);
                }
                detect_stalled_replica(volume);
                checkpoint_if_due(volume);
            }
            NextWork::Incoming(incoming) => {
                volume.hear(incoming);
                checkpoint_if_due(volume);
            }
            NextWork::Rest | NextWork::End => {
                detect_stalled_replica(volume);
                // Records that were appended outside this loop may still be waiting for other
                // members.
                if volume.log().pending.len() > 0 && !volume.queue.is_closed() {
                    continue;
                }
                rest(volume);
                if volume.queue.try_end() {
                    return;
                }
            }
        }
    }
}

/// Processes replication messages until no record is uncommitted, for at most `limit`. The other
/// members sync at the same time, so their acknowledgements are about to arrive, and would
/// otherwise wait for the whole next sync.
fn await_acknowledgements(volume: &Volume, limit: Duration) {
    let start = volume.clock().boot();
    while volume.log().pending.len() > 0 {
        let incoming =
            volume.queue.next_incoming(limit.saturating_sub(volume.clock().since(start)));
        if incoming.is_empty() {
            return;
        }
        volume.hear(incoming);
    }
}

/// Fails the volume if a commit panics, so that its clients get an unknown outcome instead of
/// waiting forever.
struct PanicGuard<'a>(&'a Volume);

impl Drop for PanicGuard<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.fail("the volume's writer thread", &"the thread panicked; see the server log");
            self.0.queue.abandon();
        }
    }
}

fn observe_waits(volume: &Volume, batch: &[QueuedWrite], taken_at: BootTime) {
    let waits = &volume.shared.metrics.queue_wait_seconds;
    for queued in batch {
        waits.observe(taken_at.since(queued.at).as_secs_f64());
    }
}

/// Marks the volume as stuck if a follower has made no progress for too long, so that the masters
/// exclude it. Only a primary does so: records left over from an older epoch wait for the next
/// epoch, which the masters are already preparing.
fn detect_stalled_replica(volume: &Volume) {
    let mut log = volume.log();
    // The upload budget accounts for a write's buffers only while its client waits.
    log.pending.expire_buffers(volume.clock().boot(), BUFFERS_KEPT_FOR);
    if !log.replica.is_primary() {
        return;
    }
    let bytes = log.end.saturating_sub(volume.published().end);
    let limit = REPLICA_TIMEOUT + Duration::from_secs(bytes / SLOWEST_BYTES_A_SECOND);
    if log.pending.stalled_for(volume.progress.count(), volume.clock().boot()) >= limit {
        volume.note_stuck();
    }
}

fn checkpoint_if_due(volume: &Volume) {
    let is_due = volume.log().is_checkpoint_due(volume);
    if is_due && let Err(error) = volume.checkpoint() {
        tracing::warn!(
            volume = %volume.id(),
            "cannot write the volume's recovery checkpoint: {error}; the next start may take \
             longer"
        );
    }
}

/// Trims and checkpoints the files, and logs a failure.
fn rest(volume: &Volume) {
    if let Err(error) = volume.rest() {
        tracing::warn!(
            volume = %volume.id(),
            "cannot truncate the preallocated space and write a checkpoint for the volume files: \
             {error}; they are recovered at the next start"
        );
    }
}
