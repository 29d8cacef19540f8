//! Verifications as jobs of a directory's worker: takes the leader's orders, and runs their scrubs.

use std::{num::NonZeroU64, sync::Arc};

use dulse_protocol::verification::Verification;
use dulse_shared::{
    id::VolumeId,
    wire::{Epoch, JobKind},
};

use super::{
    expired_garbage::is_first_member,
    verifications::{Corruption, Order},
    worker::Worker,
};
use crate::engine::{base::base_of, volume::Volume};

impl Worker {
    /// Follows the orders for the volumes of this directory, and forgets all earlier ones. It does not
    /// wait for the disk.
    pub(super) fn follow_orders(&self, orders: &[(VolumeId, Epoch)], rate: NonZeroU64) {
        let order = |&(id, epoch): &(VolumeId, Epoch)| {
            let volume = self.store.volume(id)?;
            (self.has(&volume) && volume.config().epoch == epoch).then(|| Order {
                volume: id,
                epoch,
                is_first: is_first_member(&self.store, &volume),
                corruption: corruption_of(&volume),
            })
        };
        let orders: Vec<Order> = orders.iter().filter_map(order).collect();
        let mut state = self.state.lock();
        state.verification_rate = Some(rate);
        let to_repair = state.verifications.follow(&orders, self.clock.boot());
        if state.verifications.has_due() {
            self.wake.notify_all();
        }
        drop(state);
        let volumes = to_repair.into_iter().filter_map(|id| self.store.volume(id));
        volumes.for_each(|volume| volume.ask_to_mend(None));
    }

    pub(super) fn verifications(&self) -> Vec<Verification> {
        let corruption = |id| Some(corruption_of(&*self.store.volume(id)?));
        let state = self.state.lock();
        state.verifications.report(corruption, state.worked_at, self.clock.boot())
    }

    /// Runs the next verification that is due. Returns whether there was one.
    pub(super) fn verify_next(&self) -> bool {
        let mut state = self.state.lock();
        let Some(id) = state.verifications.begin() else { return false };
        self.begin(&mut state, (JobKind::Scrub, id), true);
        let rate = self.routine.scrub_bytes_per_sec;
        let rate = state.verification_rate.map_or(rate, |ordered| ordered.max(rate));
        drop(state);
        let volume = self.store.volume(id).filter(|volume| self.has(volume));
        let found = volume.and_then(|volume| self.verify(&volume, rate));
        let mut state = self.state.lock();
        state.running.pop();
        state.verifications.end(id, found, self.clock.boot());
        true
    }

    /// Scrubs a volume, and returns its corruption. `None` unless everything was verified.
    fn verify(&self, volume: &Arc<Volume>, rate: NonZeroU64) -> Option<Corruption> {
        let is_ordered = || self.state.lock().verifications.is_scrubbing(volume.id());
        let findings = self.scrub(volume, rate, &is_ordered)?;
        // A corrupt shard is rebuilt, and only another scrub shows the result.
        let is_complete = match base_of(volume) {
            Some(_) => findings.is_empty(),
            None => !volume.scrubbed().was_aborted(),
        };
        is_complete.then(|| corruption_of(volume))
    }
}

fn corruption_of(volume: &Volume) -> Corruption {
    let book = volume.scrubbed();
    Corruption {
        repair_attempts: book.repair_attempts(),
        bad_needles: book.bad_needle_count(),
        has_unlisted: book.has_overflowed(),
    }
}
