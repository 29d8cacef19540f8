//! Counts expired needles as garbage when a vacuum is scheduled.
//!
//! A volume with a TTL is deleted as a whole, but only one TTL after its last write. While it takes
//! writes, a vacuum is the only way to get the space of its expired needles back.

use std::collections::BTreeMap;

use dulse_shared::{clock::BootTime, id::VolumeId, wire::Condition};
use parking_lot::Mutex;

use crate::{
    engine::{compact::expired_bytes, volume::Volume},
    store::Store,
};

/// How many times per TTL a volume's expired data is estimated.
const ESTIMATES_PER_TTL: u32 = 16;

/// The last estimate for each of a directory's volumes that may have expired needles.
#[derive(Debug, Default)]
pub(super) struct Estimates(Mutex<BTreeMap<VolumeId, Estimate>>);

#[derive(Clone, Copy, Debug)]
struct Estimate {
    expired_bytes: u64,
    revision: u16,
    valid_until: BootTime,
}

impl Estimates {
    /// The volume's garbage, including a recent estimate of its expired needles. Blocks.
    pub(super) fn garbage_bytes(&self, store: &Store, volume: &Volume) -> u64 {
        let report = volume.report();
        let (Some(ttl), Some(now_secs)) = (report.ttl.duration(), expiry_time_secs(store, volume))
        else {
            return report.garbage_bytes;
        };
        let now = volume.clock().boot();
        let revision = report.compaction_revision;
        let known = self.0.lock().get(&report.id).copied();
        let known = known.filter(|known| known.revision == revision && now < known.valid_until);
        let estimate = known.unwrap_or_else(|| Estimate {
            expired_bytes: expired_bytes(volume, now_secs),
            revision,
            valid_until: now.plus(ttl / ESTIMATES_PER_TTL),
        });
        self.0.lock().insert(report.id, estimate);
        report.garbage_bytes + estimate.expired_bytes.min(report.live_bytes)
    }

    pub(super) fn forget_outdated(&self, now: BootTime) {
        self.0.lock().retain(|_, estimate| now < estimate.valid_until);
    }
}

/// The time by which a vacuum here would delete the volume's expired needles. `None` if it would
/// delete none, or if the whole volume expires soon enough.
pub(super) fn expiry_time_secs(store: &Store, volume: &Volume) -> Option<u64> {
    let ttl = volume.ttl().duration()?;
    let now_secs = store.shared().clock_trust.secs_to_delete_by()?;
    let report = volume.report();
    let takes_writes =
        matches!(report.condition, Condition::Writable | Condition::LowSpace | Condition::NoRoom);
    let is_recently_written = now_secs < report.modified_at_secs.saturating_add(ttl.as_secs());
    // The primary deletes them through the log, which makes them garbage on the other replicas.
    (takes_writes && is_recently_written && is_first_member(store, volume)).then_some(now_secs)
}

pub(super) fn is_first_member(store: &Store, volume: &Volume) -> bool {
    volume.config().members.first().is_some_and(|first| first.server == store.server())
}

#[cfg(test)]
mod tests {
    use std::{num::NonZeroU64, sync::Arc, time::Duration};

    use dulse_shared::{clock::Clock, id::NeedleKey, net::metrics::Metrics};

    use super::*;
    use crate::{
        config::Routine,
        disk::simulated::SimulatedDisk,
        maintenance::{
            metrics::{ScrubMetrics, VacuumMetrics},
            worker::Worker,
        },
        store::test_store::{create_empty, open, put},
    };

    const HOUR: Duration = Duration::from_secs(3_600);

    /// The worker of a store with one volume, whose TTL is two hours.
    fn start() -> (Worker, Arc<Volume>) {
        start_on(&SimulatedDisk::new(1))
    }

    fn start_on(disk: &SimulatedDisk) -> (Worker, Arc<Volume>) {
        let clock = Clock::manual(1_795_305_600 * 1_000_000_000);
        let (store, _) = open(disk, &clock);
        store.shared().clock_trust.heard("master", clock.wall_ns());
        let volume = create_empty(&store, "2h".parse().unwrap());
        let routine = Routine {
            scrub_interval: None,
            scrub_bytes_per_sec: Some(NonZeroU64::MAX),
            quiet_after_start: Duration::ZERO,
            garbage_threshold: Some(0.3),
        };
        let metrics = Metrics::default();
        let metrics = (ScrubMetrics::register(&metrics), VacuumMetrics::register(&metrics));
        (Worker::new(store.data_dirs()[0].clone(), store, routine, clock, metrics), volume)
    }

    /// Lets time pass, and runs the vacuum that is then due. Returns whether one was.
    fn pass(worker: &Worker, volume: &Arc<Volume>, time: Duration) -> bool {
        worker.clock.advance(time);
        worker.due_vacuum().inspect(|_| worker.vacuum(volume)).is_some()
    }

    #[test]
    fn a_trickle_of_uploads_does_not_keep_the_space_of_expired_needles() {
        let (worker, volume) = start();
        (1..=10).for_each(|key| put(&volume, key, 1 << 20));
        assert!(!pass(&worker, &volume, HOUR));
        put(&volume, 11, 10);
        assert!(pass(&worker, &volume, HOUR));
        let report = volume.report();
        assert!(report.size_bytes < 1_000 && report.live_needles == 1, "{report:?}");
    }

    #[test]
    fn a_vacuum_needs_no_space_for_the_expired_needles() {
        let disk = SimulatedDisk::new(1);
        let (worker, volume) = start_on(&disk);
        (1..=10).for_each(|key| put(&volume, key, 1 << 20));
        worker.clock.advance(HOUR);
        put(&volume, 11, 10);
        disk.limit_free_bytes(4 << 20);
        assert!(pass(&worker, &volume, HOUR));
        let outcome = worker.vacuums.lock()[&volume.id()].last.clone();
        assert!(outcome.after_bytes < 1_000 && outcome.expired == 10, "{outcome:?}");
        assert_eq!(volume.report().live_needles, 1);
    }

    #[test]
    fn no_vacuum_is_due_by_an_untrusted_clock_or_for_a_volume_that_expires_whole() {
        let (worker, volume) = start();
        (1..=10).for_each(|key| put(&volume, key, 1 << 20));
        assert!(!pass(&worker, &volume, 2 * HOUR));
        put(&volume, 11, 10);
        worker.clock.jump_ahead(HOUR);
        assert!(!pass(&worker, &volume, Duration::ZERO));
        worker.clock.jump_back(HOUR);
        assert!(pass(&worker, &volume, Duration::ZERO));
    }

    #[test]
    fn in_a_week_of_steady_uploads_the_volume_holds_at_most_three_times_the_unexpired_data() {
        const PER_TTL: u64 = 12;
        const NEEDLE_BYTES: u64 = 256 << 10;
        let (worker, volume) = start();
        let mut largest_bytes = 0;
        for key in 1..=7 * 12 * PER_TTL {
            put(&volume, key, NEEDLE_BYTES as usize);
            largest_bytes = largest_bytes.max(volume.report().size_bytes);
            pass(&worker, &volume, 2 * HOUR / PER_TTL as u32);
            let mut unexpired = (1..=key).rev().take(PER_TTL as usize - 1);
            assert!(unexpired.all(|key| volume.locate(NeedleKey::new(key).unwrap()).is_some()));
            assert!(largest_bytes <= 3 * PER_TTL * NEEDLE_BYTES, "{largest_bytes} at needle {key}");
        }
    }
}
