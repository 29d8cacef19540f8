//! The background work of a server, with one worker per data directory, so that disks do not wait
//! for each other.

use std::{num::NonZeroU64, sync::Arc, time::Duration};

use dulse_shared::{
    clock::Clock,
    id::VolumeId,
    net::{metrics::Metrics, tasks::Tasks},
    wire::{
        Epoch, JobKind, JobPhase, JobProgress, ScrubReport, StartVacuum, VacuumReport, VolumeJob,
        VolumeScrub, VolumeVacuum, verification::Verification,
    },
};
use tokio::task::spawn_blocking;

use super::{
    expired_garbage::{Estimates, is_first_member},
    metrics::{ScrubMetrics, VacuumMetrics},
    presence,
    vacuum_schedule::{DEFAULT_THRESHOLD, is_above},
    verification_job,
    worker::Worker,
};
use crate::{
    config::Routine,
    engine::{base::base_of, scrub::bytes_to_scrub, volume::Volume},
    store::{Store, has_displaced_files, restore_files},
};

/// How long after a scrub its findings count as under repair.
const REPAIR_WAIT_SECS: u64 = 10;
/// The rate of repairs on a slow disk, by which many findings extend that time.
const MIN_REPAIRS_PER_SEC: u64 = 10;

/// The scheduler of a server's scrubs and vacuums, with one worker per data directory. Cheap to
/// clone.
#[derive(Clone, Debug)]
pub struct Maintenance {
    store: Store,
    workers: Arc<[Arc<Worker>]>,
}

impl Maintenance {
    /// Creates the workers, which [`Maintenance::spawn`] starts.
    pub fn new(store: Store, routine: Routine, clock: &Clock, metrics: &Metrics) -> Self {
        let metrics = (ScrubMetrics::register(metrics), VacuumMetrics::register(metrics));
        let worker = |dir| Worker::new(dir, store.clone(), routine, clock.clone(), metrics.clone());
        let workers = store.data_dirs().iter().cloned().map(worker).map(Arc::new).collect();
        Self { store, workers }
    }

    /// How long a listing pauses after it has read `bytes` of a volume.
    pub(crate) fn listing_pause(&self, volume: &Volume, bytes: u64) -> Duration {
        let worker = self.workers.iter().find(|worker| worker.has(volume));
        worker.map_or(Duration::ZERO, |worker| worker.listings.pause(volume, bytes))
    }

    /// Starts the workers. They end when the tasks are asked to stop.
    pub fn spawn(&self, tasks: &Tasks) {
        for worker in self.workers.iter() {
            tasks.spawn("maintenance", live(worker.clone(), tasks.clone()));
        }
        let store = self.store.clone();
        tasks.spawn(
            "displaced files",
            presence::repeat(tasks.clone(), store, has_displaced_files, restore_files),
        );
    }

    /// The progress of the scrubs and vacuums that are running.
    pub fn running(&self) -> Vec<JobProgress> {
        self.workers.iter().flat_map(|worker| worker.running()).collect()
    }

    /// Follows the leader's orders to verify volumes, in place of all earlier ones. A drain waits for
    /// them as for its copies, so they may run at the `repair_rate`.
    pub(crate) fn verify(&self, orders: &[(VolumeId, Epoch)], repair_rate: NonZeroU64) {
        self.workers
            .iter()
            .for_each(|worker| verification_job::follow_orders(worker, orders, repair_rate));
    }

    pub(crate) fn verifications(&self) -> Vec<Verification> {
        self.workers.iter().flat_map(|worker| verification_job::verifications(worker)).collect()
    }

    /// Queues a scrub of one volume, or of all, ahead of automatic work. The returned report has
    /// the results of the previous scrubs.
    pub fn start_scrub(&self, volume: Option<VolumeId>) -> ScrubReport {
        let mut report = self.scrub_report(volume);
        for scrub in &mut report.volumes {
            if let Some(worker) = self.worker_of(scrub.job.volume) {
                worker.ask((JobKind::Scrub, scrub.job.volume));
                scrub.job.phase = JobPhase::Waiting;
            }
        }
        report
    }

    /// The scrub status of one volume, or of all. A volume that is not here is omitted.
    pub fn scrub_report(&self, volume: Option<VolumeId>) -> ScrubReport {
        let volumes = self.which(volume);
        ScrubReport { volumes: volumes.iter().map(|volume| self.scrub_of(volume)).collect() }
    }

    fn which(&self, volume: Option<VolumeId>) -> Vec<Arc<Volume>> {
        match volume {
            Some(id) => self.store.volume(id).into_iter().collect(),
            None => self.store.volumes(),
        }
    }

    /// Queues a vacuum, ahead of automatic work, of one volume or of all that have enough garbage.
    /// The returned report lists the queued volumes, with the results of their previous vacuums.
    /// Blocks.
    pub fn start_vacuum(&self, request: StartVacuum) -> VacuumReport {
        let mut report = VacuumReport { volumes: Vec::new() };
        for volume in self.which(request.volume) {
            let Some(worker) = self.worker_of(volume.id()) else { continue };
            let threshold = request.garbage_threshold.or(worker.routine.garbage_threshold);
            let threshold = threshold.unwrap_or(DEFAULT_THRESHOLD);
            let size_bytes = volume.report().logical_bytes();
            // An operator gets a new estimate of the expired needles.
            let garbage_bytes = Estimates::default().garbage_bytes(&self.store, &volume);
            // Only the first member vacuums a coded volume, because one request re-encodes it for
            // all.
            if is_above(garbage_bytes, size_bytes, threshold)
                && (is_first_member(&self.store, &volume) || base_of(&volume).is_none())
                && volume.condition().takes_deletes()
            {
                let mut vacuum = self.vacuum_of(&volume);
                worker.ask((JobKind::Vacuum, volume.id()));
                vacuum.job.phase = JobPhase::Waiting;
                report.volumes.push(vacuum);
            }
        }
        report
    }

    /// The vacuum status of one volume, or of all. A volume that is not here is omitted.
    pub fn vacuum_report(&self, volume: Option<VolumeId>) -> VacuumReport {
        let volumes = self.which(volume);
        VacuumReport { volumes: volumes.iter().map(|volume| self.vacuum_of(volume)).collect() }
    }

    fn vacuum_of(&self, volume: &Volume) -> VolumeVacuum {
        let job = self.job_of(volume, JobKind::Vacuum);
        let worker = self.worker_of(volume.id());
        let known = worker.and_then(|worker| worker.vacuums.lock().get(&volume.id()).cloned());
        let completed = known.as_ref().map_or(0, |known| known.completed);
        VolumeVacuum { job: VolumeJob { completed, ..job }, last: known.map(|known| known.last) }
    }

    fn scrub_of(&self, volume: &Volume) -> VolumeScrub {
        let job = self.job_of(volume, JobKind::Scrub);
        let scrubbed = volume.scrubbed();
        let last = scrubbed.summary();
        let config = volume.config();
        let is_repairable =
            config.members.len() > 1 && config.coding.is_none() && !scrubbed.has_overflowed();
        let listed = last.findings.as_slice().iter().filter(|it| it.key.is_some()).count();
        let needles = listed as u64 + last.findings.more();
        let left = scrubbed.bad_needle_count();
        let age_secs = self.store.shared().clock.wall_secs().saturating_sub(last.completed_at_secs);
        VolumeScrub {
            repaired: if is_repairable { needles.saturating_sub(left as u64) } else { 0 },
            is_repairing: is_repairable
                && left > 0
                && age_secs < REPAIR_WAIT_SECS + needles / MIN_REPAIRS_PER_SEC,
            job: VolumeJob { completed: last.completed, ..job },
            completed_at_secs: last.completed_at_secs,
            findings: last.findings.as_slice().to_vec(),
            more_findings: last.findings.more(),
        }
    }

    /// A job's phase and progress. Callers read the number of completed jobs afterwards, so a job
    /// that ends in between shows as running or as complete, never as neither.
    fn job_of(&self, volume: &Volume, kind: JobKind) -> VolumeJob {
        let worker = self.worker_of(volume.id());
        let (phase, at) =
            worker.map_or((JobPhase::Idle, None), |worker| worker.phase((kind, volume.id())));
        VolumeJob {
            volume: volume.id(),
            collection: volume.collection().clone(),
            phase,
            done_bytes: at.as_ref().map_or(0, |at| at.done_bytes),
            total_bytes: match (at, kind) {
                (Some(at), _) => at.total_bytes,
                (None, JobKind::Scrub) => bytes_to_scrub(volume),
                (None, JobKind::Vacuum) => volume.report().size_bytes,
            },
            completed: 0,
        }
    }

    fn worker_of(&self, volume: VolumeId) -> Option<&Arc<Worker>> {
        let volume = self.store.volume(volume)?;
        self.workers.iter().find(|worker| worker.has(&volume))
    }
}

/// Runs a worker on the blocking pool until the server stops.
async fn live(worker: Arc<Worker>, tasks: Tasks) {
    let working = worker.clone();
    let mut work = spawn_blocking(move || working.run());
    let ended = tokio::select! {
        ended = &mut work => ended,
        () = tasks.stopped() => {
            worker.stop();
            work.await
        }
    };
    if let Err(error) = ended {
        tasks.fail(format!("the scrub and vacuum worker of a data directory failed: {error}"));
    }
}
