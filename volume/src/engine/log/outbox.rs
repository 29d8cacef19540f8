//! What a member of a volume sends to another one.
//!
//! A volume's thread must never wait for the network, so the channels have no capacity of their own and the
//! limits are counted here. Each line and the suspects that reads report have one. Other errands arise once
//! per line, repair attempt or scrub, and their receiver never waits.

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

/// Parcels that wait on one line. A repair queues one for each epoch that the other replica missed.
const MAX_QUEUED_MESSAGES: usize = 64 << 10;
/// Suspect needles that wait to be verified. Others are reported again by their next read or scrub.
const MAX_SUSPECTS: usize = 1_024;

/// A message, and where its records lie if it brings any.
#[derive(Clone, Debug)]
pub struct Outgoing {
    pub message: Message,
    pub records: Option<Records>,
}

/// Records in a volume file: the same bytes on every copy.
#[derive(Clone, Debug)]
pub struct Records {
    pub dat: Arc<dyn VolumeFile>,
    pub range: Range<u64>,
}

/// What one volume has to tell one server, in order. Whoever drops it lost what was in it: the volume
/// then needs a new epoch.
#[derive(Debug)]
pub struct SendQueue {
    pub volume: VolumeId,
    pub to: ServerId,
    pub parcels: UnboundedReceiver<Outgoing>,
    pub(crate) backlog: Arc<Backlog>,
}

/// How far the receiver of a line lags.
#[derive(Debug, Default)]
pub(crate) struct Backlog {
    queued: AtomicUsize,
    /// Cancelled when a parcel was dropped because the line was full.
    pub(crate) overflow: CancellationToken,
}

impl Backlog {
    /// A parcel was taken from the line.
    pub(crate) fn release(&self) {
        self.queued.fetch_sub(1, Ordering::Relaxed);
    }
}

#[derive(Debug)]
struct QueueSender {
    parcels: UnboundedSender<Outgoing>,
    backlog: Arc<Backlog>,
}

/// What is to be done between servers.
#[derive(Debug)]
pub enum Job {
    /// To carry these parcels.
    Carry(SendQueue),
    /// To copy the whole volume from a server, and put that in the place of the copy here.
    Copy { volume: VolumeId, from: ServerId },
    /// To take records from another copy where the disk here gives wrong ones: those that are known, and
    /// this needle's if it is one.
    Mend { volume: VolumeId, suspect: Option<NeedleKey> },
}

/// Takes errands of all volumes. It never waits: parcels are places in files, not their bytes.
#[derive(Debug)]
pub struct Outbox {
    queues: Mutex<HashMap<(VolumeId, ServerId), QueueSender>>,
    suspects: AtomicUsize,
    jobs: UnboundedSender<Job>,
}

impl Outbox {
    /// An empty one, and where its errands come out.
    pub fn new() -> (Self, UnboundedReceiver<Job>) {
        let (jobs, receiver) = unbounded_channel();
        (Self { queues: Mutex::default(), suspects: AtomicUsize::new(0), jobs }, receiver)
    }

    /// Nobody takes errands once the server stops.
    pub(super) fn request_transfer(&self, volume: VolumeId, from: ServerId) {
        drop(self.jobs.send(Job::Copy { volume, from }));
    }

    /// The same.
    pub fn mend(&self, volume: VolumeId, suspect: Option<NeedleKey>) {
        if suspect.is_none() || reserve(&self.suspects, MAX_SUSPECTS) {
            drop(self.jobs.send(Job::Mend { volume, suspect }));
        }
    }

    /// The suspect of an [`Job::Mend`] was verified.
    pub(crate) fn release_suspect(&self) {
        self.suspects.fetch_sub(1, Ordering::Relaxed);
    }

    pub(super) fn send(&self, volume: VolumeId, to: ServerId, outgoing: Outgoing) {
        let mut queues = self.queues.lock();
        let sent = match queues.get(&(volume, to)) {
            Some(queue) if queue.parcels.is_closed() => Err(outgoing),
            Some(queue) if reserve(&queue.backlog.queued, MAX_QUEUED_MESSAGES) => {
                queue.parcels.send(outgoing).map_err(|unsent| unsent.0)
            }
            Some(queue) => {
                // As if its connection broke: the volume gets a new epoch.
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

/// Counts one more, unless that would exceed `limit`.
fn reserve(count: &AtomicUsize, limit: usize) -> bool {
    let next = |count| (count < limit).then_some(count + 1);
    count.fetch_update(Ordering::Relaxed, Ordering::Relaxed, next).is_ok()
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
