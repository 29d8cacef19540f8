//! The erasure coding jobs of this server process: the running ones, and the outcomes of recent
//! ones.

use std::{collections::BTreeMap, io, sync::Arc, time::Duration};

use dulse_shared::{
    clock::{BootTime, Clock},
    id::VolumeId,
    net::tasks::Tasks,
    wire::{CodingJob, CodingJobState, CodingTask, GenerationId, bounded_sentence},
};
use parking_lot::Mutex;

use crate::io::blocking::on_blocking_pool;

/// How long a finished job stays in the reports to the masters.
const REPORTED_FOR: Duration = Duration::from_secs(120);
/// The pause before a failed job may run again. The duration of the failed attempt is added to it.
const RETRY_PAUSE: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct JobId {
    pub(super) volume: VolumeId,
    pub(super) generation: GenerationId,
    pub(super) task: CodingTask,
}

#[derive(Debug)]
struct Entry {
    state: CodingJobState,
    started_at: BootTime,
    ended_at: Option<BootTime>,
}

#[derive(Clone, Debug)]
pub(super) struct Jobs {
    entries: Arc<Mutex<BTreeMap<JobId, Entry>>>,
    clock: Clock,
    tasks: Tasks,
}

/// The handle through which a running coding job reports its progress.
#[derive(Debug)]
pub(super) struct Progress {
    jobs: Jobs,
    id: JobId,
}

impl Progress {
    /// Records the job's progress. Fails if the server is shutting down.
    pub(super) fn note(&self, done_bytes: u64, total_bytes: u64) -> io::Result<()> {
        if self.jobs.tasks.is_stopping() {
            return Err(io::Error::other("the server is shutting down"));
        }
        let state =
            CodingJobState::Running { done_bytes: done_bytes.min(total_bytes), total_bytes };
        self.jobs.entries.lock().entry(self.id).and_modify(|entry| entry.state = state);
        Ok(())
    }
}

impl Jobs {
    pub(super) fn new(clock: Clock, tasks: Tasks) -> Self {
        Self { entries: Arc::default(), clock, tasks }
    }

    /// Runs `work` on a blocking thread, unless the job is already running or has just failed. A
    /// shard generation is encoded and verified only once.
    pub(super) fn start(
        &self,
        id: JobId,
        work: impl FnOnce(&Progress) -> io::Result<()> + Send + 'static,
    ) {
        let mut entries = self.entries.lock();
        let may_repeat = |entry: &Entry| match (id.task, &entry.state, entry.ended_at) {
            (CodingTask::Encode | CodingTask::Verify, ..) | (.., None) => false,
            (_, CodingJobState::Failed { .. }, Some(at)) => {
                self.clock.since(at) >= RETRY_PAUSE + at.since(entry.started_at)
            }
            _ => true,
        };
        if !entries.get(&id).is_none_or(may_repeat) {
            return;
        }
        let state = CodingJobState::Running { done_bytes: 0, total_bytes: 0 };
        let before = entries
            .insert(id, Entry { state, started_at: self.clock.boot(), ended_at: None })
            .map(|entry| entry.state);
        let jobs = self.clone();
        let progress = Progress { jobs: self.clone(), id };
        self.tasks.spawn_in_background(async move {
            let result = on_blocking_pool(move || work(&progress)).await;
            jobs.end(id, &result, before.as_ref());
        });
    }

    fn end(&self, id: JobId, result: &io::Result<()>, before: Option<&CodingJobState>) {
        let state = match result {
            Ok(()) => CodingJobState::Done,
            Err(error) => {
                let error = bounded_sentence(&format!("{} failed: {error}", id.task));
                CodingJobState::Failed { error }
            }
        };
        match &state {
            CodingJobState::Failed { .. } if before == Some(&state) => {}
            CodingJobState::Failed { error } => tracing::warn!(volume = %id.volume, "{error}"),
            _ => {
                tracing::info!(volume = %id.volume, generation = %id.generation, "{} finished", id.task)
            }
        }
        let ended_at = Some(self.clock.boot());
        self.entries
            .lock()
            .entry(id)
            .and_modify(|entry| (entry.state, entry.ended_at) = (state, ended_at));
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.tasks.is_stopping()
    }

    /// Counts the running jobs for which `matches` returns true.
    pub(super) fn running(&self, matches: impl Fn(&JobId) -> bool) -> usize {
        let entries = self.entries.lock();
        entries.iter().filter(|(id, entry)| entry.ended_at.is_none() && matches(id)).count()
    }

    /// Forgets jobs that ended long ago, unless their shard generation is still pending, and
    /// reports the others.
    pub(super) fn report(&self, is_pending: impl Fn(&JobId) -> bool) -> Vec<CodingJob> {
        let mut entries = self.entries.lock();
        let is_recent = |at| self.clock.since(at) < REPORTED_FOR;
        entries.retain(|id, entry| entry.ended_at.is_none_or(is_recent) || is_pending(id));
        let job = |(id, entry): (&JobId, &Entry)| {
            let JobId { volume, generation, task } = *id;
            CodingJob { volume, generation, task, state: entry.state.clone() }
        };
        entries.iter().map(job).collect()
    }
}
