//! What waits to be written to a volume.

use std::time::Duration;

use dulse_shared::{clock::BootTime, id::ServerId, net::reply::Reply};
use parking_lot::{Condvar, Mutex, MutexGuard};

use super::{
    append::RecordBytes,
    batching::Waiting,
    write::{Write, WriteError, Written},
};
use crate::replica::Message;

/// Writes that may wait for one volume. Their bytes are bounded where they were received.
const MAX_QUEUED: usize = 16 << 10;
/// Messages of other members that may wait: those that come while one sync lasts.
const MAX_INCOMING: usize = 32;

pub type Outcome = Result<Written, WriteError>;

#[derive(Debug, Default)]
pub struct Queue {
    state: Mutex<QueueState>,
    wake: Condvar,
}

#[derive(Debug, Default)]
struct QueueState {
    waiting: Waiting,
    incoming: Vec<Incoming>,
    /// While the thread sleeps: how many writes shall wake it.
    wakes_at: Option<usize>,
    has_thread: bool,
    is_closed: bool,
}

#[derive(Debug)]
pub(super) struct Queued {
    pub(super) write: Write,
    pub(super) client: Client,
    pub(super) at: BootTime,
}

/// Who waits for a write.
pub(in crate::engine) type Client = Reply<Outcome>;

/// What another member of the volume said.
#[derive(Debug)]
pub struct Incoming {
    pub from: ServerId,
    pub message: Message,
    /// The records that came with it.
    pub records: Option<RecordBytes>,
}

/// What comes next for the thread.
pub(super) enum Next {
    Batch(Vec<Queued>),
    Incoming(Vec<Incoming>),
    /// Nothing came for a while.
    Rest,
    End,
}

/// A write that was not queued: too much waits, or the volume is closed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("cannot queue the write: the volume is not accepting more writes at the moment")]
pub struct NotQueued;

impl Queue {
    /// Adds a write, and a thread if there is none.
    pub(super) fn push(
        &self,
        queued: Queued,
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

    /// Adds what another member said; an error if there is no thread to take it.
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

    /// Whether it takes nothing more.
    pub(super) fn is_closed(&self) -> bool {
        self.state.lock().is_closed
    }

    pub(in crate::engine) fn can_take_incoming(&self) -> bool {
        self.state.lock().incoming.len() < MAX_INCOMING
    }

    /// Waits for `expected` writes, but no longer than `delay`; then for any, up to `idle`.
    pub(super) fn next(&self, expected: usize, delay: Duration, idle: Duration) -> Next {
        let mut state = self.state.lock();
        // One sleep for all that are expected, so that the first of them does not wake it alone.
        self.sleep(&mut state, expected, delay);
        if state.waiting.is_empty() && state.incoming.is_empty() {
            self.sleep(&mut state, 1, idle);
        }
        if !state.incoming.is_empty() {
            return Next::Incoming(std::mem::take(&mut state.incoming));
        }
        if state.waiting.is_empty() {
            return if state.is_closed { Next::End } else { Next::Rest };
        }
        Next::Batch(state.waiting.take_batch())
    }

    /// Sleeps until `wanted` writes wait, but no longer than `limit`.
    fn sleep(&self, state: &mut MutexGuard<'_, QueueState>, wanted: usize, limit: Duration) {
        state.wakes_at = Some(wanted);
        let is_early = |state: &mut QueueState| {
            state.waiting.len() < wanted && state.incoming.is_empty() && !state.is_closed
        };
        self.wake.wait_while_for(state, is_early, limit);
        state.wakes_at = None;
    }

    /// Whether the thread is there and has nothing to do.
    pub(super) fn is_idle(&self) -> bool {
        let state = self.state.lock();
        state.wakes_at.is_some() && state.waiting.is_empty() && !state.is_closed
    }

    pub(super) fn len(&self) -> usize {
        self.state.lock().waiting.len()
    }

    /// The thread ends, unless something was queued meanwhile.
    pub(super) fn try_end(&self) -> bool {
        let mut state = self.state.lock();
        let may_end = state.waiting.is_empty() && state.incoming.is_empty();
        if may_end {
            state.has_thread = false;
            self.wake.notify_all();
        }
        may_end
    }

    /// The thread broke off. What waits is dropped, which tells its clients that the outcome is
    /// unknown.
    pub(super) fn abandon(&self) {
        let mut state = self.state.lock();
        state.waiting.clear();
        state.incoming.clear();
        state.is_closed = true;
        state.has_thread = false;
        self.wake.notify_all();
    }

    /// Takes nothing more, and waits until all that was queued is answered.
    pub(super) fn drain(&self) {
        let mut state = self.state.lock();
        state.is_closed = true;
        self.wake.notify_all();
        while state.has_thread {
            self.wake.wait(&mut state);
        }
    }
}
