//! Verifications as jobs of a directory's worker: takes the leader's orders, and runs their scrubs.

use std::{num::NonZeroU64, sync::Arc};

use dulse_shared::{
    id::VolumeId,
    wire::{Epoch, JobKind, verification::Verification},
};

use super::{
    expired_garbage::is_first_member,
    scrub_job::scrub_rate,
    verifications::{Corruption, Order},
    worker::Worker,
};
use crate::engine::{base::base_of, volume::Volume};

/// Follows the orders for the volumes of this directory, and forgets all earlier ones. It does not
/// wait for the disk.
pub(super) fn follow_orders(worker: &Worker, orders: &[(VolumeId, Epoch)], rate: NonZeroU64) {
    let order = |&(id, epoch): &(VolumeId, Epoch)| {
        let volume = worker.store.volume(id)?;
        (worker.has(&volume) && volume.config().epoch == epoch).then(|| Order {
            volume: id,
            epoch,
            is_first: is_first_member(&worker.store, &volume),
            corruption: corruption_of(&volume),
        })
    };
    let orders: Vec<Order> = orders.iter().filter_map(order).collect();
    let mut state = worker.state.lock();
    state.verification_rate = Some(rate);
    let to_repair = state.verifications.follow(&orders, worker.clock.boot());
    if state.verifications.has_due() {
        worker.wake.notify_all();
    }
    drop(state);
    let volumes = to_repair.into_iter().filter_map(|id| worker.store.volume(id));
    volumes.for_each(|volume| volume.ask_to_mend(None));
}

pub(super) fn verifications(worker: &Worker) -> Vec<Verification> {
    let corruption = |id| Some(corruption_of(&*worker.store.volume(id)?));
    let state = worker.state.lock();
    state.verifications.report(corruption, state.worked_at, worker.clock.boot())
}

/// Runs the next verification that is due. Returns whether there was one.
pub(super) fn verify_next(worker: &Worker) -> bool {
    let mut state = worker.state.lock();
    let Some(id) = state.verifications.begin() else { return false };
    worker.begin(&mut state, (JobKind::Scrub, id), true);
    let rate = scrub_rate(worker);
    let rate = state.verification_rate.map_or(rate, |ordered| ordered.max(rate));
    drop(state);
    let volume = worker.store.volume(id).filter(|volume| worker.has(volume));
    let found = volume.and_then(|volume| verify(worker, &volume, rate));
    let mut state = worker.state.lock();
    state.running.pop();
    state.verifications.end(id, found, worker.clock.boot());
    true
}

/// Scrubs a volume, and returns its corruption. `None` unless everything was verified.
fn verify(worker: &Worker, volume: &Arc<Volume>, rate: NonZeroU64) -> Option<Corruption> {
    let is_ordered = || worker.state.lock().verifications.is_scrubbing(volume.id());
    let findings = worker.scrub(volume, rate, &is_ordered)?;
    // A corrupt shard is rebuilt, and only another scrub shows the result.
    let is_complete = match base_of(volume) {
        Some(_) => findings.is_empty(),
        None => !volume.scrubbed().was_aborted(),
    };
    is_complete.then(|| corruption_of(volume))
}

fn corruption_of(volume: &Volume) -> Corruption {
    let book = volume.scrubbed();
    Corruption {
        repair_attempts: book.repair_attempts(),
        bad_needles: book.bad_needle_count(),
        has_unlisted: book.has_overflowed(),
    }
}
