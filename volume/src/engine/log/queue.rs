//! The inbox of a volume's writer thread: clients' writes, and messages from other members.

use std::time::Duration;

use dulse_shared::{clock::BootTime, id::ServerId, net::reply::Reply};
use parking_lot::{Condvar, Mutex, MutexGuard};

use super::{
    append::RecordBytes,
    batching::{AppendWindow, QueuedWrites},
    write::{PutCondition, Write, WriteError, Written},
};
use crate::replica::Message;

/// The maximum number of queued writes for one volume. Their bytes are limited by the upload
/// budget.
const MAX_QUEUED: usize = 16 << 10;
/// The maximum number of queued replication messages: enough for those that arrive during one sync.
const MAX_INCOMING: usize = 32;
/// The batching delay above which the disk counts as slow. The writer thread then also waits for a
/// full batch after it has been idle.
const LONG_DELAY: Duration = Duration::from_millis(6);

/// The result of one write.
pub type Outcome = Result<Written, WriteError>;

#[derive(Debug, Default)]
pub struct Queue {
    state: Mutex<QueueState>,
    wake: Condvar,
}

#[derive(Debug, Default)]
struct QueueState {
    waiting: QueuedWrites,
    incoming: Vec<Incoming>,
    /// The number of queued writes at which to wake the writer thread. `None` while the thread is
    /// not asleep.
    wakes_at: Option<usize>,
    has_thread: bool,
    is_closed: bool,
}

#[derive(Debug)]
pub(super) struct QueuedWrite {
    pub(super) write: Write,
    pub(super) condition: Option<PutCondition>,
    pub(super) client: Client,
    pub(super) at: BootTime,
}

/// The reply channel of a waiting client.
pub(in crate::engine) type Client = Reply<Outcome>;

/// A replication message from another member of the volume.
#[derive(Debug)]
pub struct Incoming {
    pub from: ServerId,
    pub message: Message,
    /// The records that accompany a batch.
    pub records: Option<RecordBytes>,
}

/// The writer thread's next piece of work.
pub(super) enum NextWork {
    Batch(Vec<QueuedWrite>),
    Incoming(Vec<Incoming>),
    /// The idle timeout has passed.
    Rest,
    /// The queue is closed and empty.
    End,
}

/// A write or message was rejected: the queue is full or closed, or no thread could be started.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("cannot queue the write: the volume is not accepting more writes at the moment")]
pub struct NotQueued;

impl Queue {
    /// Queues a write, and starts the writer thread if none is running.
    pub(super) fn push(
        &self,
        queued: QueuedWrite,
        spawn_thread: impl FnOnce() -> std::io::Result<()>,
    ) -> Result<(), NotQueued> {
        let mut state = self.state.lock();
        if state.waiting.len() >= MAX_QUEUED || state.is_closed {
            return Err(NotQueued);
        }
        if !state.has_thread {
            spawn_thread().map_err(|_| NotQueued)?;
            state.has_thread = true;
        }
        state.waiting.push(queued);
        let is_due = state.wakes_at.is_some_and(|wakes_at| state.waiting.len() >= wakes_at);
        drop(state);
        if is_due {
            self.wake.notify_all();
        }
        Ok(())
    }

    /// Queues a replication message. Fails if the queue is closed or no thread can be started.
    pub(super) fn push_incoming(
        &self,
        incoming: Incoming,
        spawn_thread: impl FnOnce() -> std::io::Result<()>,
    ) -> Result<(), NotQueued> {
        let mut state = self.state.lock();
        if state.is_closed || (!state.has_thread && spawn_thread().is_err()) {
            return Err(NotQueued);
        }
        state.has_thread = true;
        state.incoming.push(incoming);
        drop(state);
        self.wake.notify_all();
        Ok(())
    }

    pub(super) fn is_closed(&self) -> bool {
        self.state.lock().is_closed
    }

    /// Whether the queue has space for another replication message. The receiver checks this first,
    /// which gives the sender backpressure.
    pub(in crate::engine) fn can_take_incoming(&self) -> bool {
        self.state.lock().incoming.len() < MAX_INCOMING
    }

    /// Returns the writer thread's next work. Waits up to `delay` for `expected` writes, and if
    /// nothing is queued then, up to `idle` for anything. Replication messages go before writes.
    /// Writes that `window` does not admit stay queued, unless the queue is closed.
    pub(super) fn next(
        &self,
        window: AppendWindow,
        expected: usize,
        delay: Duration,
        idle: Duration,
    ) -> NextWork {
        let mut state = self.state.lock();
        // A single sleep for all expected writes, so that the first one does not cause a wakeup.
        self.sleep(&mut state, window, expected, delay);
        if state.waiting.admitted(window) == 0 && state.incoming.is_empty() {
            self.sleep(&mut state, window, 1, idle);
            // S3 clients send their next writes late, but together. Wait for them all, or the first
            // would make the others wait for a slow sync.
            if delay > LONG_DELAY && state.waiting.admitted(window) > 0 {
                self.sleep(&mut state, window, expected, delay);
            }
        }
        if !state.incoming.is_empty() {
            return NextWork::Incoming(std::mem::take(&mut state.incoming));
        }
        let window = if state.is_closed { AppendWindow::OPEN } else { window };
        if state.waiting.admitted(window) == 0 {
            return if state.is_closed { NextWork::End } else { NextWork::Rest };
        }
        NextWork::Batch(state.waiting.take_batch(window))
    }

    /// Waits up to `limit` for replication messages, and leaves the writes queued.
    pub(super) fn next_incoming(&self, limit: Duration) -> Vec<Incoming> {
        let mut state = self.state.lock();
        self.sleep(&mut state, AppendWindow::OPEN, usize::MAX, limit);
        std::mem::take(&mut state.incoming)
    }

    /// Sleeps until `window` admits `wanted` writes, a message is queued, the queue closes, or
    /// `limit` passes.
    fn sleep(
        &self,
        state: &mut MutexGuard<'_, QueueState>,
        window: AppendWindow,
        wanted: usize,
        limit: Duration,
    ) {
        state.wakes_at = Some(wanted);
        let is_early = |state: &mut QueueState| {
            state.waiting.admitted(window) < wanted && state.incoming.is_empty() && !state.is_closed
        };
        self.wake.wait_while_for(state, is_early, limit);
        state.wakes_at = None;
    }

    /// Whether the writer thread is running, and asleep with no write queued.
    pub(super) fn is_idle(&self) -> bool {
        let state = self.state.lock();
        state.wakes_at.is_some() && state.waiting.is_empty() && !state.is_closed
    }

    pub(super) fn len(&self) -> usize {
        self.state.lock().waiting.len()
    }

    /// Lets the writer thread exit, unless something was queued meanwhile. Returns whether it may
    /// exit.
    pub(super) fn try_end(&self) -> bool {
        let mut state = self.state.lock();
        let may_end = state.waiting.is_empty() && state.incoming.is_empty();
        if may_end {
            state.has_thread = false;
            self.wake.notify_all();
        }
        may_end
    }

    /// Closes the queue after a panic. Dropping the queued writes tells their clients that the
    /// outcome is unknown.
    pub(super) fn abandon(&self) {
        let mut state = self.state.lock();
        state.waiting.clear();
        state.incoming.clear();
        state.is_closed = true;
        state.has_thread = false;
        self.wake.notify_all();
    }

    /// Closes the queue, and waits until the thread has processed all of it and exited.
    pub(super) fn drain(&self) {
        let mut state = self.state.lock();
        state.is_closed = true;
        self.wake.notify_all();
        while state.has_thread {
            self.wake.wait(&mut state);
        }
    }
}
