//! The thread that writes to a volume: it commits what waits in the volume's queue.
//!
//! While one batch is synced the next gathers in the queue: that is the group commit. Clients that
//! were just answered tend to write again at once, so the thread waits for as many as it saw last,
//! but never longer than the last commit took, and not at all for a single one: see `Pace`. The
//! thread lives while there is work and ends after a while without. A write that was queued finishes
//! whatever becomes of the client that sent it.

use std::{io, sync::Arc, time::Duration};

use dulse_shared::{
    clock::BootTime,
    id::LogIndex,
    net::{connection_threads::is_alone, reply::send_all},
};
use parking_lot::MutexGuard;
use tokio::{
    runtime::Handle,
    sync::oneshot::{self, error::TryRecvError},
    time::timeout,
};

use super::{
    batching::BATCH_WRITES,
    queue::{Client, Incoming, Next, NotQueued, Outcome, Queued},
    volume_log::Log,
    write::{Write, WriteError, Written},
};
use crate::engine::volume::Volume;

/// A sync of this many bytes takes its time for them: sharing it with more writes saves little.
const FULL_BATCH_BYTES: u64 = 1 << 20;
/// However slow a sync is, writes are not held back longer than this to share one.
const MAX_BATCH_DELAY: Duration = Duration::from_millis(2);
/// Other members store what they are sent within this time, or are left out.
const REPLICA_TIMEOUT: Duration = Duration::from_secs(5);
/// And for so many bytes another second.
const SLOWEST_BYTES_A_SECOND: u64 = 16 << 20;
/// While others have not stored everything the thread looks this often whether they are silent.
const IDLE_WITH_PENDING: Duration = Duration::from_secs(1);
/// A client is told after this long that nobody knows what becomes of its write.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// Between two looks of who waits for many answers.
const PAUSE: Duration = Duration::from_millis(1);
/// A thread without work ends after this long, having brought the volume's files to rest.
const IDLE: Duration = Duration::from_secs(10);

/// Hands a write to the volume's thread and waits for what became of it.
///
/// A client that is alone has its write committed right here, if no other member has to store it: waking
/// that thread and being woken by it can take as long as the sync. A disk that hangs then holds up whoever
/// connects to this thread meanwhile. The volume's thread stays, and brings the files to rest as ever.
pub async fn enqueue(volume: &Arc<Volume>, write: Write) -> Result<Written, WriteError> {
    let is_only_replica = volume.config().members.len() == 1;
    let may_commit_inline = is_only_replica && !write.is_large() && is_alone();
    let receiver = if may_commit_inline && volume.queue.is_idle() {
        commit_inline(volume, write)
    } else {
        push(volume, write, Some(Handle::current()))
    }?;
    // A volume with one copy answers soon; of others one may be lost meanwhile.
    let outcome = match is_only_replica {
        true => receiver.await.ok(),
        false => timeout(RESPONSE_TIMEOUT, receiver).await.ok().and_then(Result::ok),
    };
    outcome.unwrap_or(Err(WriteError::Unknown(volume.id())))
}

fn commit_inline(
    volume: &Arc<Volume>,
    write: Write,
) -> Result<oneshot::Receiver<Outcome>, WriteError> {
    let is_free = |log: &MutexGuard<'_, Log>| !log.is_checkpoint_due(volume);
    let Some(mut log) = volume.log.try_lock().filter(is_free) else {
        return push(volume, write, Some(Handle::current()));
    };
    let _panic_guard = PanicGuard(volume);
    let (client, receiver) = Client::new(None);
    let at = volume.clock().boot();
    let responses = log.commit_batch(volume, vec![Queued { write, client, at }]);
    drop(log);
    send_all(responses);
    Ok(receiver)
}

/// The same for many, from a thread of its own.
pub(in crate::engine) fn enqueue_all(
    volume: &Arc<Volume>,
    writes: Vec<Write>,
) -> Vec<Result<Written, WriteError>> {
    let pushed: Vec<_> = writes.into_iter().map(|write| push(volume, write, None)).collect();
    let until = volume.clock().boot().plus(RESPONSE_TIMEOUT);
    let wait = |mut receiver: oneshot::Receiver<Outcome>| loop {
        match receiver.try_recv() {
            Ok(outcome) => return outcome,
            // Another member may be lost for hours.
            Err(TryRecvError::Empty) if volume.clock().boot() < until => std::thread::sleep(PAUSE),
            Err(_) => return Err(WriteError::Unknown(volume.id())),
        }
    };
    pushed.into_iter().map(|receiver| wait(receiver?)).collect()
}

fn push(
    volume: &Arc<Volume>,
    write: Write,
    runtime: Option<Handle>,
) -> Result<oneshot::Receiver<Outcome>, WriteError> {
    let (client, receiver) = Client::new(runtime);
    let queued = Queued { write, client, at: volume.clock().boot() };
    let pushed = volume.queue.push(queued, || spawn_thread(volume.clone()));
    if pushed.is_err() {
        volume.check_takes_deletes()?;
        return Err(WriteError::Overloaded(volume.id()));
    }
    Ok(receiver)
}

/// Hands the volume's thread what another member said.
pub fn deliver(volume: &Arc<Volume>, incoming: Incoming) -> Result<(), NotQueued> {
    volume.queue.push_incoming(incoming, || spawn_thread(volume.clone()))
}

/// Takes no more writes, finishes those that wait, and brings the files to rest.
pub fn close(volume: &Volume) {
    volume.queue.drain();
    let mut log = volume.log();
    log.fail_waiters(volume, LogIndex::default());
    let responses = std::mem::take(&mut log.responses);
    drop(log);
    send_all(responses);
    rest(volume);
}

/// How many writers there seem to be, and how long it pays to wait for them.
///
/// Without it two halves of the clients take turns, each half waiting for the other's sync: twice
/// the syncs for the same writes.
#[derive(Debug, Default)]
struct Pace {
    /// Writes of the last batch and those that waited when it was answered; 0: wait for none.
    expected: usize,
    /// What the last commit took.
    commit: Duration,
}

impl Pace {
    /// After a commit of `bytes` that took `commit`, with `seen` writers about.
    fn after(seen: usize, bytes: u64, commit: Duration) -> Self {
        // A batch that has as much as it can take, or uses its sync well, has nothing to wait for.
        let expected = if bytes >= FULL_BATCH_BYTES { 0 } else { seen.min(BATCH_WRITES) };
        Self { expected, commit }
    }
}

fn spawn_thread(volume: Arc<Volume>) -> io::Result<()> {
    let name = format!("volume-{}", volume.id());
    std::thread::Builder::new().name(name).spawn(move || run(&volume))?;
    Ok(())
}

fn run(volume: &Volume) {
    let _panic_guard = PanicGuard(volume);
    let mut pace = Pace::default();
    loop {
        let has_pending = volume.log().pending.len() > 0;
        let idle = if has_pending { IDLE_WITH_PENDING } else { IDLE };
        match volume.queue.next(pace.expected, pace.commit.min(MAX_BATCH_DELAY), idle) {
            Next::Batch(batch) => {
                let (len, start) = (batch.len(), volume.clock().boot());
                observe_waits(volume, &batch, start);
                let bytes: u64 = batch.iter().map(|queued| queued.write.weight()).sum();
                let responses = volume.log().commit_batch(volume, batch);
                send_all(responses);
                let commit = volume.clock().since(start);
                pace = Pace::after(len + volume.queue.len(), bytes, commit);
                detect_stalled_replica(volume);
                checkpoint_if_due(volume);
            }
            Next::Incoming(incoming) => {
                volume.hear(incoming);
                checkpoint_if_due(volume);
            }
            Next::Rest | Next::End => {
                detect_stalled_replica(volume);
                // A write that was committed elsewhere meanwhile may wait for others.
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

/// If a commit panics, its clients learn that the outcome is unknown, and nobody waits for it.
struct PanicGuard<'a>(&'a Volume);

impl Drop for PanicGuard<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.fail("the volume's writer thread", &"the thread panicked; see the server log");
            self.0.queue.abandon();
        }
    }
}

fn observe_waits(volume: &Volume, batch: &[Queued], taken_at: BootTime) {
    let waits = &volume.shared.metrics.queue_wait_seconds;
    for queued in batch {
        waits.observe(taken_at.since(queued.at).as_secs_f64());
    }
}

/// Another member that does not store what it was sent for long has to be left out by the masters. What is
/// left of an older epoch waits for the next one, which is on its way.
fn detect_stalled_replica(volume: &Volume) {
    let mut log = volume.log();
    if !log.replica.is_sequencer() {
        return;
    }
    let bytes = log.end.saturating_sub(volume.published().end);
    let limit = REPLICA_TIMEOUT + Duration::from_secs(bytes / SLOWEST_BYTES_A_SECOND);
    if log.pending.waits_for(volume.clock().boot()) >= limit {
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

/// Brings the volume's files to rest.
fn rest(volume: &Volume) {
    if let Err(error) = volume.rest() {
        tracing::warn!(
            volume = %volume.id(),
            "cannot truncate the preallocated space and write a checkpoint for the volume files: \
             {error}; they are recovered at the next start"
        );
    }
}
