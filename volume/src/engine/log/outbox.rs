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
const MAX_PARCELS: usize = 64 << 10;
/// Suspect needles that wait to be verified. Others are reported again by their next read or scrub.
const MAX_SUSPECTS: usize = 1_024;

/// A message, and where its records lie if it brings any.
#[derive(Clone, Debug)]
pub struct Parcel {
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
pub struct Line {
    pub volume: VolumeId,
    pub to: ServerId,
    pub parcels: UnboundedReceiver<Parcel>,
    pub(crate) backlog: Arc<Backlog>,
}

/// How far the receiver of a line lags.
#[derive(Debug, Default)]
pub(crate) struct Backlog {
    parcels: AtomicUsize,
    /// Cancelled when a parcel was dropped because the line was full.
    pub(crate) overflow: CancellationToken,
}

impl Backlog {
    /// A parcel was taken from the line.
    pub(crate) fn release(&self) {
        self.parcels.fetch_sub(1, Ordering::Relaxed);
    }
}

#[derive(Debug)]
struct LineSender {
    parcels: UnboundedSender<Parcel>,
    backlog: Arc<Backlog>,
}

/// What is to be done between servers.
#[derive(Debug)]
pub enum Errand {
    /// To carry these parcels.
    Carry(Line),
    /// To copy the whole volume from a server, and put that in the place of the copy here.
    Copy { volume: VolumeId, from: ServerId },
    /// To take records from another copy where the disk here gives wrong ones: those that are known, and
    /// this needle's if it is one.
    Mend { volume: VolumeId, suspect: Option<NeedleKey> },
}

/// Takes errands of all volumes. It never waits: parcels are places in files, not their bytes.
#[derive(Debug)]
pub struct Outbox {
    lines: Mutex<HashMap<(VolumeId, ServerId), LineSender>>,
    suspects: AtomicUsize,
    errands: UnboundedSender<Errand>,
}

impl Outbox {
    /// An empty one, and where its errands come out.
    pub fn new() -> (Self, UnboundedReceiver<Errand>) {
        let (errands, taken) = unbounded_channel();
        (Self { lines: Mutex::default(), suspects: AtomicUsize::new(0), errands }, taken)
    }

    /// Nobody takes errands once the server stops.
    pub(super) fn copy(&self, volume: VolumeId, from: ServerId) {
        drop(self.errands.send(Errand::Copy { volume, from }));
    }

    /// The same.
    pub fn mend(&self, volume: VolumeId, suspect: Option<NeedleKey>) {
        if suspect.is_none() || reserve(&self.suspects, MAX_SUSPECTS) {
            drop(self.errands.send(Errand::Mend { volume, suspect }));
        }
    }

    /// The suspect of an [`Errand::Mend`] was verified.
    pub(crate) fn release_suspect(&self) {
        self.suspects.fetch_sub(1, Ordering::Relaxed);
    }

    pub(super) fn send(&self, volume: VolumeId, to: ServerId, parcel: Parcel) {
        let mut lines = self.lines.lock();
        let sent = match lines.get(&(volume, to)) {
            Some(line) if line.parcels.is_closed() => Err(parcel),
            Some(line) if reserve(&line.backlog.parcels, MAX_PARCELS) => {
                line.parcels.send(parcel).map_err(|unsent| unsent.0)
            }
            Some(line) => {
                // As if its connection broke: the volume gets a new epoch.
                line.backlog.overflow.cancel();
                lines.remove(&(volume, to));
                return;
            }
            None => Err(parcel),
        };
        if let Err(parcel) = sent {
            let (line, parcels) = unbounded_channel();
            drop(line.send(parcel));
            let backlog = Arc::new(Backlog { parcels: 1.into(), ..Backlog::default() });
            lines.retain(|_, line| !line.parcels.is_closed());
            lines.insert((volume, to), LineSender { parcels: line, backlog: backlog.clone() });
            drop(self.errands.send(Errand::Carry(Line { volume, to, parcels, backlog })));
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
    use crate::replica::Word;

    #[test]
    fn a_line_that_is_not_drained_is_abandoned_at_its_limit() {
        let (outbox, mut errands) = Outbox::new();
        let send = || {
            let message = Message { epoch: Epoch(1), word: Word::Stored { end: LogIndex(0) } };
            outbox.send(VolumeId::new(1).unwrap(), 2.into(), Parcel { message, records: None });
        };
        (0..MAX_PARCELS).for_each(|_| send());
        let Ok(Errand::Carry(mut line)) = errands.try_recv() else { panic!("no line") };
        line.parcels.try_recv().unwrap();
        line.backlog.release();
        send();
        assert!(!line.backlog.overflow.is_cancelled());
        send();
        assert!(line.backlog.overflow.is_cancelled());
        send();
        assert_eq!(line.parcels.len(), MAX_PARCELS);
        assert!(matches!(errands.try_recv(), Ok(Errand::Carry(next)) if next.parcels.len() == 1));
    }

    #[test]
    fn failing_reads_queue_a_limited_number_of_suspects() {
        let (outbox, errands) = Outbox::new();
        let report = |key| outbox.mend(VolumeId::new(1).unwrap(), key);
        (0..2 * MAX_SUSPECTS).for_each(|_| report(NeedleKey::new(7)));
        assert_eq!(errands.len(), MAX_SUSPECTS);
        report(None);
        outbox.release_suspect();
        report(NeedleKey::new(7));
        assert_eq!(errands.len(), MAX_SUSPECTS + 2);
    }
}
