//! The outbox, through which volumes hand network work to `replication`: messages to other members,
//! file transfers and needle repairs.
//!
//! A writer thread must never wait for the network, so the channels are unbounded and the limits
//! are counted here: one for each send queue, and one for the suspect needles that reads report.
//! Other jobs arise once per send queue, repair attempt or scrub, and their receiver never blocks.

use std::{
    collections::HashMap,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use dulse_shared::id::{NeedleKey, ServerId, VolumeId};
use parking_lot::Mutex;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio_util::sync::CancellationToken;

use crate::{disk::VolumeFile, replica::Message};

/// The maximum number of messages in one send queue. A catch-up queues one message for each epoch
/// that the other replica missed.
const MAX_QUEUED_MESSAGES: usize = 64 << 10;
/// The maximum number of possibly corrupt needles that await verification. Further ones are
/// reported again by their next read or scrub.
const MAX_SUSPECTS: usize = 1_024;

/// A replication message to send, and the location of its records if it has any.
#[derive(Clone, Debug)]
pub struct Outgoing {
    pub message: Message,
    pub records: Option<Records>,
}

/// A range of records in a volume file. Their bytes are identical on every replica.
#[derive(Clone, Debug)]
pub struct Records {
    pub dat: Arc<dyn VolumeFile>,
    pub range: Range<u64>,
}

/// The ordered replication messages of one volume to one server. Dropping the queue loses them, and
/// the volume then needs a new epoch.
#[derive(Debug)]
pub struct SendQueue {
    pub volume: VolumeId,
    pub to: ServerId,
    /// The queued messages.
    pub parcels: UnboundedReceiver<Outgoing>,
    pub(crate) backlog: Arc<Backlog>,
}

/// The length of a send queue.
#[derive(Debug, Default)]
pub(crate) struct Backlog {
    queued: AtomicUsize,
    /// Cancelled when a message was dropped because the queue was full.
    pub(crate) overflow: CancellationToken,
}

impl Backlog {
    /// Counts a message that was taken from the queue.
    pub(crate) fn release(&self) {
        self.queued.fetch_sub(1, Ordering::Relaxed);
    }
}

#[derive(Debug)]
struct QueueSender {
    parcels: UnboundedSender<Outgoing>,
    backlog: Arc<Backlog>,
}

/// Network work that a volume hands to the replication layer.
#[derive(Debug)]
pub enum Job {
    /// Send the messages of this queue.
    Carry(SendQueue),
    /// Replace the local replica by a transfer of the whole volume from a server.
    Copy { volume: VolumeId, from: ServerId },
    /// Repair corrupt records from another replica: the known ones, and `suspect` if it proves
    /// corrupt.
    Mend { volume: VolumeId, suspect: Option<NeedleKey> },
}

/// Accepts network jobs from all volumes. It never blocks, and holds little memory: messages refer
/// to records by their file range.
#[derive(Debug)]
pub struct Outbox {
    queues: Mutex<HashMap<(VolumeId, ServerId), QueueSender>>,
    suspects: AtomicUsize,
    jobs: UnboundedSender<Job>,
}

impl Outbox {
    /// An empty outbox, and the receiver of its jobs.
    pub fn new() -> (Self, UnboundedReceiver<Job>) {
        let (jobs, receiver) = unbounded_channel();
        (Self { queues: Mutex::default(), suspects: AtomicUsize::new(0), jobs }, receiver)
    }

    /// Requests a file transfer. The job is dropped if the server is stopping.
    pub(super) fn request_transfer(&self, volume: VolumeId, from: ServerId) {
        drop(self.jobs.send(Job::Copy { volume, from }));
    }

    /// Requests a repair of corrupt needles. The job is dropped if the server is stopping, or if
    /// too many suspects are waiting.
    pub fn mend(&self, volume: VolumeId, suspect: Option<NeedleKey>) {
        if suspect.is_none() || reserve(&self.suspects, MAX_SUSPECTS) {
            drop(self.jobs.send(Job::Mend { volume, suspect }));
        }
    }

    /// Frees the slot of a [`Job::Mend`] whose suspect has been verified.
    pub(crate) fn release_suspect(&self) {
        self.suspects.fetch_sub(1, Ordering::Relaxed);
    }

    /// Adds a message to the send queue of this volume and server, and creates the queue if there
    /// is none.
    pub(super) fn send(&self, volume: VolumeId, to: ServerId, outgoing: Outgoing) {
        let mut queues = self.queues.lock();
        let sent = match queues.get(&(volume, to)) {
            Some(queue) if queue.parcels.is_closed() => Err(outgoing),
            Some(queue) if reserve(&queue.backlog.queued, MAX_QUEUED_MESSAGES) => {
                queue.parcels.send(outgoing).map_err(|unsent| unsent.0)
            }
            Some(queue) => {
                // Handled like a broken connection: the volume gets a new epoch.
                queue.backlog.overflow.cancel();
                queues.remove(&(volume, to));
                return;
            }
            None => Err(outgoing),
        };
        if let Err(outgoing) = sent {
            let (queue, parcels) = unbounded_channel();
            drop(queue.send(outgoing));
            let backlog = Arc::new(Backlog { queued: 1.into(), ..Backlog::default() });
            queues.retain(|_, queue| !queue.parcels.is_closed());
            queues.insert((volume, to), QueueSender { parcels: queue, backlog: backlog.clone() });
            drop(self.jobs.send(Job::Carry(SendQueue { volume, to, parcels, backlog })));
        }
    }
}

/// Increments `count` unless it has reached `limit`. Returns whether it did.
fn reserve(count: &AtomicUsize, limit: usize) -> bool {
    let next = |count| (count < limit).then_some(count + 1);
    count.try_update(Ordering::Relaxed, Ordering::Relaxed, next).is_ok()
}

#[cfg(test)]
mod tests {
    use dulse_shared::{id::LogIndex, wire::Epoch};

    use super::*;
    use crate::replica::MessageBody;

    #[test]
    fn a_send_queue_that_is_not_drained_is_abandoned_at_its_limit() {
        let (outbox, mut jobs) = Outbox::new();
        let send = || {
            let message =
                Message { epoch: Epoch(1), word: MessageBody::Stored { end: LogIndex(0) } };
            outbox.send(VolumeId::new(1).unwrap(), 2.into(), Outgoing { message, records: None });
        };
        (0..MAX_QUEUED_MESSAGES).for_each(|_| send());
        let Ok(Job::Carry(mut queue)) = jobs.try_recv() else { panic!("no queue") };
        queue.parcels.try_recv().unwrap();
        queue.backlog.release();
        send();
        assert!(!queue.backlog.overflow.is_cancelled());
        send();
        assert!(queue.backlog.overflow.is_cancelled());
        send();
        assert_eq!(queue.parcels.len(), MAX_QUEUED_MESSAGES);
        assert!(matches!(jobs.try_recv(), Ok(Job::Carry(next)) if next.parcels.len() == 1));
    }

    #[test]
    fn failing_reads_queue_a_limited_number_of_suspects() {
        let (outbox, jobs) = Outbox::new();
        let report = |key| outbox.mend(VolumeId::new(1).unwrap(), key);
        (0..2 * MAX_SUSPECTS).for_each(|_| report(NeedleKey::new(7)));
        assert_eq!(jobs.len(), MAX_SUSPECTS);
        report(None);
        outbox.release_suspect();
        report(NeedleKey::new(7));
        assert_eq!(jobs.len(), MAX_SUSPECTS + 2);
    }
}
