//! The background worker of one data directory: a thread that runs one job at a time.
//!
//! An operator's request preempts an automatic scrub. A verification preempts any other scrub, and so
//! does a vacuum when space is short.
//! Nothing interrupts a vacuum, which holds a claim on disk space. Every pause ends at once when
//! the server stops. Each kind of job has its own file, and an arm in [`Worker::perform`].

use std::{collections::VecDeque, num::NonZeroU64, sync::Arc, time::Duration};

use dulse_shared::{
    clock::{BootTime, Clock},
    id::VolumeId,
    wire::{JobKind, JobPhase, JobProgress},
};
use parking_lot::{Condvar, Mutex};

use super::{
    expired_garbage::Estimates,
    listing_pace::ListingPace,
    metrics::{ScrubMetrics, VacuumMetrics},
    retry_schedule::RetrySchedule,
    scrub_file::ScrubFile,
    scrub_job::scrub_rate,
    vacuum_job::Vacuums,
    verification_job::verify_next,
    verifications::Verifications,
    wear::WearCounter,
};
use crate::{config::Routine, disk::DataDir, engine::volume::Volume, store::Store};

/// How often the worker checks for automatic work, unless space is short.
const TICK: Duration = Duration::from_secs(30);
const TICK_WHEN_SHORT: Duration = Duration::from_secs(2);
/// The longest time for which a waiting worker does not look for new bad sectors.
pub(super) const WEAR_TICK: Duration = TICK_WHEN_SHORT;

/// The kind of a job, and its volume.
pub(super) type Job = (JobKind, VolumeId);

#[derive(Debug)]
pub(super) struct Worker {
    pub(super) dir: Arc<DataDir>,
    pub(super) store: Store,
    pub(super) routine: Routine,
    pub(super) clock: Clock,
    pub(super) metrics: ScrubMetrics,
    /// The directory's stored scrub results. Only the worker's thread uses them.
    pub(super) file: Mutex<ScrubFile>,
    pub(super) vacuum_metrics: VacuumMetrics,
    pub(super) vacuums: Mutex<Vacuums>,
    pub(super) estimates: Estimates,
    pub(super) listings: ListingPace,
    /// The earliest time at which another volume may be vacuumed for garbage below the threshold.
    pub(super) next_trickle_at: Mutex<BootTime>,
    pub(super) wear: Mutex<WearCounter>,
    /// When the volumes of a worn disk are next checked for bad sectors.
    pub(super) next_watch_at: Mutex<BootTime>,
    pub(super) retries: Mutex<RetrySchedule>,
    pub(super) state: Mutex<State>,
    pub(super) wake: Condvar,
}

#[derive(Debug, Default)]
pub(super) struct State {
    requested: VecDeque<Job>,
    /// A stack of jobs: the last one runs, and has preempted those before it.
    pub(super) running: Vec<JobProgress>,
    pub(super) verifications: Verifications,
    /// The rate of verifications in bytes per second, if that of scrubs is lower.
    pub(super) verification_rate: Option<NonZeroU64>,
    /// When a job has last begun or taken a step.
    pub(super) worked_at: BootTime,
    /// When a scrub next checks for an urgent vacuum.
    next_check_at: BootTime,
    is_stopping: bool,
}

impl Worker {
    pub(super) fn new(
        dir: Arc<DataDir>,
        store: Store,
        routine: Routine,
        clock: Clock,
        (metrics, vacuum_metrics): (ScrubMetrics, VacuumMetrics),
    ) -> Self {
        Self {
            dir,
            store,
            routine,
            clock,
            metrics,
            file: Mutex::default(),
            vacuum_metrics,
            vacuums: Mutex::default(),
            estimates: Estimates::default(),
            listings: ListingPace::new(routine),
            next_trickle_at: Mutex::default(),
            wear: Mutex::default(),
            next_watch_at: Mutex::default(),
            retries: Mutex::default(),
            state: Mutex::default(),
            wake: Condvar::new(),
        }
    }

    /// Whether a volume lies in the worker's directory.
    pub(super) fn has(&self, volume: &Volume) -> bool {
        volume.dir().path() == self.dir.path()
    }

    /// The volumes in the worker's directory.
    pub(super) fn volumes(&self) -> Vec<Arc<Volume>> {
        self.store.volumes().into_iter().filter(|volume| self.has(volume)).collect()
    }

    /// Queues a requested job, unless it is queued or running already.
    pub(super) fn ask(&self, job: Job) {
        let mut state = self.state.lock();
        if let Some(running) = state.running.iter_mut().find(|at| is_same_job(at, job)) {
            running.is_asked_for = true;
        } else if !state.requested.contains(&job) {
            state.requested.push_back(job);
            self.wake.notify_all();
        }
    }

    pub(super) fn running(&self) -> Vec<JobProgress> {
        self.state.lock().running.clone()
    }

    /// A job's phase, and its progress if it is running.
    pub(super) fn phase(&self, job: Job) -> (JobPhase, Option<JobProgress>) {
        let state = self.state.lock();
        if let Some(at) = state.running.iter().find(|at| is_same_job(at, job)) {
            return (JobPhase::Running, Some(at.clone()));
        }
        (if state.requested.contains(&job) { JobPhase::Waiting } else { JobPhase::Idle }, None)
    }

    /// Ends every job at its next step.
    pub(super) fn stop(&self) {
        self.state.lock().is_stopping = true;
        self.wake.notify_all();
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.state.lock().is_stopping
    }

    /// The worker's main loop. Blocks.
    pub(super) fn run(&self) {
        self.restore();
        let quiet_until = self.clock.boot().plus(self.routine.quiet_after_start);
        while !self.is_stopping() {
            self.follow_up_read_errors();
            self.see();
            let is_quiet = self.clock.boot() < quiet_until;
            if let Some(job) = self.take_requested() {
                self.perform(job);
            } else if !verify_next(self) {
                if let Some(job) = self.due(is_quiet) {
                    self.begin(&mut self.state.lock(), job, false);
                    self.perform(job);
                } else {
                    self.sleep();
                }
            }
            self.save_bad_needles();
        }
        self.watch_wear();
    }

    /// The automatic job that is due. Vacuums go first because they free space. If space is short,
    /// they also ignore the quiet period after the start.
    fn due(&self, is_quiet: bool) -> Option<Job> {
        if let Some(rewrite) = self.due_rewrite() {
            Some(rewrite)
        } else if is_quiet {
            self.due_vacuum().filter(|_| self.headroom().is_short())
        } else {
            self.due_vacuum().or_else(|| self.due_scrub())
        }
    }

    /// Takes the next requested job, and marks it as running.
    fn take_requested(&self) -> Option<Job> {
        let mut state = self.state.lock();
        let job = state.requested.pop_front()?;
        self.begin(&mut state, job, true);
        Some(job)
    }

    pub(super) fn begin(&self, state: &mut State, (kind, volume): Job, is_asked_for: bool) {
        state.worked_at = self.clock.boot();
        state.running.push(JobProgress {
            kind,
            volume,
            done_bytes: 0,
            total_bytes: 0,
            started_at_secs: self.clock.wall_secs(),
            is_asked_for,
        });
    }

    /// Runs a job that is marked as running, until it ends, the server stops or its volume is
    /// removed.
    fn perform(&self, (kind, volume): Job) {
        let volume = self.store.volume(volume).filter(|volume| self.has(volume));
        if let Some(volume) = volume {
            match kind {
                JobKind::Scrub => drop(self.scrub(&volume, scrub_rate(self), &|| true)),
                JobKind::Vacuum => self.vacuum(&volume),
            }
        }
        self.state.lock().running.pop();
    }

    /// Resets the progress of the running job.
    pub(super) fn starts(&self, total_bytes: u64) {
        if let Some(running) = self.state.lock().running.last_mut() {
            (running.done_bytes, running.total_bytes) = (0, total_bytes);
        }
    }

    /// Accounts for a step of `bytes`: runs more urgent jobs first, and then pauses. Returns
    /// `false` if the job must end.
    pub(super) fn step(
        &self,
        volume: &Arc<Volume>,
        bytes: u64,
        pause: impl FnOnce() -> Duration,
    ) -> bool {
        if self.state.lock().running.last().is_some_and(|at| at.kind == JobKind::Scrub) {
            self.give_way();
        }
        let is_there = self.store.volume(volume.id()).is_some_and(|now| Arc::ptr_eq(&now, volume));
        let goes_on = is_there && self.pause(pause());
        if goes_on && let Some(running) = self.state.lock().running.last_mut() {
            running.done_bytes = running.total_bytes.min(running.done_bytes + bytes);
        }
        goes_on
    }

    /// Runs the jobs that preempt the current scrub.
    fn give_way(&self) {
        let is_asked_for = || self.state.lock().running.last().is_some_and(|at| at.is_asked_for);
        let is_verification = || {
            let state = self.state.lock();
            state.running.last().is_some_and(|at| state.verifications.is_scrubbing(at.volume))
        };
        while !is_verification() {
            if !is_asked_for()
                && let Some(requested) = self.take_requested()
            {
                self.perform(requested);
            } else if !verify_next(self) {
                break;
            }
        }
        if self.clock.boot() < self.state.lock().next_check_at {
            return;
        }
        self.follow_up_read_errors();
        while !self.is_stopping()
            && self.headroom().is_short()
            && let Some(job) = self.due_vacuum()
        {
            self.begin(&mut self.state.lock(), job, false);
            self.perform(job);
        }
        self.state.lock().next_check_at = self.clock.boot().plus(TICK_WHEN_SHORT);
    }

    /// Sleeps for `length`, or until the server stops. Returns `false` if it is stopping.
    pub(super) fn pause(&self, length: Duration) -> bool {
        let mut left = length;
        loop {
            self.watch_wear();
            let part = left.min(WEAR_TICK);
            left -= part;
            let mut state = self.state.lock();
            self.wake.wait_while_for(&mut state, |state| !state.is_stopping, part);
            state.worked_at = self.clock.boot();
            if state.is_stopping || left.is_zero() {
                return !state.is_stopping;
            }
        }
    }

    /// Sleeps until there is something to do.
    fn sleep(&self) {
        let is_idle = |state: &mut State| {
            state.requested.is_empty() && !state.verifications.has_due() && !state.is_stopping
        };
        for _ in 0..TICK.as_secs() / TICK_WHEN_SHORT.as_secs() {
            let slept = self.wake.wait_while_for(&mut self.state.lock(), is_idle, TICK_WHEN_SHORT);
            if !slept.timed_out() || self.headroom().is_short() {
                return;
            }
            self.follow_up_read_errors();
        }
    }
}

fn is_same_job(at: &JobProgress, job: Job) -> bool {
    (at.kind, at.volume) == job
}
