//! Decides how long a client waits for a replicated write.
//!
//! Only the lack of progress counts, never the time in a queue: on a slow link, a write may wait
//! for minutes behind others. Progress is a commit, or a follower's report that a long message is
//! still arriving. What the primary has sent proves nothing, because socket buffers accept
//! megabytes for a frozen server, and hide them on a slow link.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use dulse_shared::id::{LogIndex, ServerId};

use super::outbox::Outgoing;
use crate::{
    engine::volume::Volume,
    replica::{Message, MessageBody},
};

/// The interval at which a waiting client checks for progress.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// How long a write waits without progress once the masters have excluded a member. It covers a
/// quick restart of that member.
const LIMIT_WITHOUT_MEMBER: Duration = Duration::from_secs(3);
/// How long a write waits without progress while the volume awaits a new epoch with the same
/// members.
const LIMIT_BETWEEN_EPOCHS: Duration = Duration::from_secs(10);
/// How long a write waits without progress while the volume seems to work, or ends a move. The
/// writer thread detects a stalled member sooner, unless that thread hangs itself.
const LIMIT: Duration = Duration::from_secs(30);

/// A counter that rises whenever a volume makes progress on its writes, so that waiting clients can
/// detect a stall.
#[derive(Debug, Default)]
pub(in crate::engine) struct Progress(AtomicU64);

impl Progress {
    pub(super) fn count(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    pub(super) fn advance(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

/// The message with which a follower reports that a long message is still arriving. It acknowledges
/// no record, so the protocol ignores it.
const STILL_RECEIVING: MessageBody = MessageBody::Stored { end: LogIndex(0) };

/// Tells server `to` that more bytes of its current message have arrived.
pub(crate) fn report_receiving(volume: &Volume, to: ServerId) {
    let message = Message { epoch: volume.config().epoch, word: STILL_RECEIVING };
    volume.shared.outbox.send(volume.id(), to, Outgoing { message, records: None });
}

/// Counts `message` as progress if it reports that another member is still receiving a long
/// message.
pub(super) fn note_message(volume: &Volume, message: &Message) {
    if message.word == STILL_RECEIVING {
        volume.progress.advance();
    }
}

/// Times out one client's write when its volume has made no progress for too long.
pub(super) struct StallTimer<'a> {
    volume: &'a Volume,
    seen: u64,
    stalled_for: Duration,
    /// Whether the write has waited for a move, whose last epoch looks like any other.
    has_met_move: bool,
}

impl<'a> StallTimer<'a> {
    pub(super) fn start(volume: &'a Volume) -> Self {
        Self {
            volume,
            seen: volume.progress.count(),
            stalled_for: Duration::ZERO,
            has_met_move: false,
        }
    }

    /// Adds `waited` to the time without progress, and returns whether the client should give up.
    pub(super) fn has_expired(&mut self, waited: Duration) -> bool {
        let seen = std::mem::replace(&mut self.seen, self.volume.progress.count());
        self.stalled_for =
            if seen == self.seen { self.stalled_for + waited } else { Duration::ZERO };
        let limit = self.limit();
        self.stalled_for >= limit
    }

    fn limit(&mut self) -> Duration {
        let config = self.volume.config();
        // A move commits the pending writes only in its epoch with an extra member, which slow
        // disks reach late.
        self.has_met_move |= config.members.len() > config.log_copies()
            || self.volume.move_order.target(self.volume.clock()).is_some();
        if self.volume.condition().takes_deletes() {
            LIMIT
        } else if config.members.len() < config.log_copies() {
            LIMIT_WITHOUT_MEMBER
        } else if self.has_met_move {
            LIMIT
        } else {
            LIMIT_BETWEEN_EPOCHS
        }
    }
}

#[cfg(test)]
mod tests {
    use dulse_shared::{
        clock::Clock,
        id::ClusterId,
        wire::{Epoch, Member, VolumeConfig, VolumeState},
    };

    use super::*;
    use crate::{
        disk::simulated::SimulatedDisk,
        store::test_store::{create_volume, open},
    };

    #[test]
    fn a_write_keeps_the_limit_of_a_move_through_its_last_epoch() {
        let (store, _jobs) = open(&SimulatedDisk::new(1), &Clock::System);
        let volume = create_volume(&store);
        let own = volume.config().members[0];
        let target = Member { server: ServerId::from(5), ..own };
        let enter = |epoch, members| {
            let state = VolumeState::Repairing { target: target.server };
            let config = VolumeConfig { epoch, members, state, ..(*volume.config()).clone() };
            volume.accept_config(ClusterId::from(1), config).unwrap();
        };
        enter(Epoch(2), vec![own, target]);
        let mut timer = StallTimer::start(&volume);
        assert!(!timer.has_expired(LIMIT_BETWEEN_EPOCHS));
        enter(Epoch(3), vec![own]);
        assert!(!timer.has_expired(CHECK_INTERVAL));
        assert!(timer.has_expired(LIMIT));
        assert!(StallTimer::start(&volume).has_expired(LIMIT_BETWEEN_EPOCHS));
    }
}
