//! The phases of a run: write, read, delete.
//!
//! A key enters the ledger before anything is written under it, and leaves only when its deletion is
//! confirmed. So the ledger names all that may remain, wherever a run ends.

use std::{
    collections::HashSet,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU32, Ordering},
    },
    time::Duration,
};

use dulse_shared::{
    clock::{BootTime, Clock},
    net::tasks::Tasks,
};
use futures_util::future::join_all;
use parking_lot::Mutex;
use rand::seq::SliceRandom;

use super::{
    payload::{Payload, Verifier},
    statistics::{Statistics, Summary},
    target::{Deletion, Target},
};
use crate::output::RequestBar;

/// The maximum number of objects in a run. This bounds memory, because tracking an object takes up
/// to 24 bytes.
pub const MAX_OBJECTS: u32 = 10_000_000;
/// The number of errors at which a phase stops, because more load would only burden a failing
/// cluster.
const MAX_ERRORS: u64 = 10;

/// The parameters of a benchmark run.
#[derive(Clone, Copy, Debug)]
pub struct Plan {
    pub size_bytes: usize,
    /// Writing ends after this many objects or after `duration`, whichever comes first.
    pub count: u32,
    pub duration: Option<Duration>,
    pub concurrency: u16,
    pub keep: bool,
}

struct Ledger<Key> {
    /// Acknowledged writes, with the index of their content.
    stored: Vec<(u32, Key)>,
    /// Keys whose write or delete is in flight or has failed.
    unconfirmed: HashSet<Key>,
}

struct Phase {
    name: &'static str,
    request_bytes: Option<usize>,
    start: BootTime,
    next_index: AtomicU32,
    statistics: Mutex<Statistics>,
    bar: RequestBar,
}

impl Phase {
    fn new(name: &'static str, total: Option<usize>, request_bytes: Option<usize>) -> Arc<Self> {
        Arc::new(Self {
            name,
            request_bytes,
            start: Clock::System.boot(),
            next_index: AtomicU32::new(0),
            statistics: Mutex::default(),
            bar: RequestBar::new(name, total.map(|total| total as u64)),
        })
    }

    fn take_index(&self) -> u32 {
        self.next_index.fetch_add(1, Ordering::Relaxed)
    }
}

pub(crate) struct Workload<T: Target> {
    pub(crate) target: T,
    pub(crate) plan: Plan,
    payload: Payload,
    ledger: Mutex<Ledger<T::Key>>,
    /// The phases to report.
    phases: Mutex<Vec<Arc<Phase>>>,
    first_error: OnceLock<String>,
    is_interrupted: AtomicBool,
}

impl<T: Target> Workload<T> {
    pub(crate) fn new(target: T, plan: Plan) -> Arc<Self> {
        Arc::new(Self {
            target,
            plan,
            payload: Payload::new(plan.size_bytes, plan.count),
            ledger: Mutex::new(Ledger { stored: Vec::new(), unconfirmed: HashSet::new() }),
            phases: Mutex::default(),
            first_error: OnceLock::new(),
            is_interrupted: AtomicBool::new(false),
        })
    }

    pub(crate) async fn run(self: &Arc<Self>) {
        let is_prepared = self.note(self.target.prepare().await).is_some();
        if is_prepared {
            self.write_all().await;
            self.read_all().await;
            self.clean_up().await;
        }
        if !is_prepared || !self.plan.keep {
            self.note(self.target.tear_down().await);
        }
    }

    /// Makes the run skip to its clean-up. Writes in flight finish first, so that no write arrives
    /// after its object's delete.
    pub(crate) fn interrupt(&self) {
        self.is_interrupted.store(true, Ordering::Relaxed);
    }

    /// Ends the phases, and summarizes those that sent requests.
    pub(crate) fn finish(&self) -> Vec<Summary> {
        let summarize = |phase: &Arc<Phase>| {
            phase.bar.clear();
            phase.statistics.lock().summary(phase.name, phase.request_bytes)
        };
        self.phases.lock().iter().map(summarize).filter(|summary| summary.requests > 0).collect()
    }

    pub(crate) fn first_error(&self) -> Option<String> {
        self.first_error.get().cloned()
    }

    /// Returns the keys of the objects that may still exist.
    pub(crate) fn remaining_keys(&self) -> Vec<T::Key> {
        let ledger = self.ledger.lock();
        ledger.stored.iter().map(|(_, key)| key).chain(&ledger.unconfirmed).copied().collect()
    }

    async fn write_all(self: &Arc<Self>) {
        let Plan { size_bytes, count, duration, .. } = self.plan;
        let total = duration.is_none().then_some(count as usize);
        let phase = self.begin("write", total, Some(size_bytes));
        self.run_workers(&phase, Self::write_objects).await;
    }

    async fn read_all(self: &Arc<Self>) {
        self.ledger.lock().stored.shuffle(&mut rand::rng());
        let total = self.ledger.lock().stored.len();
        let phase = self.begin("read", Some(total), Some(self.plan.size_bytes));
        self.run_workers(&phase, Self::read_objects).await;
    }

    async fn clean_up(self: &Arc<Self>) {
        if !self.plan.keep {
            let total = self.ledger.lock().stored.len();
            let phase = self.begin("delete", Some(total), None);
            self.run_workers(&phase, Self::delete_objects).await;
        }
        // Failed writes may have been stored, and failed deletes get a second attempt. Neither is measured.
        let keys: Vec<T::Key> = self.ledger.lock().unconfirmed.iter().copied().collect();
        let phase = Phase::new("clean up", Some(keys.len()), None);
        let keys: Arc<[T::Key]> = keys.into();
        self.run_workers(&phase, |this, phase| this.delete_unconfirmed(phase, keys.clone())).await;
    }

    fn begin(&self, name: &'static str, total: Option<usize>, bytes: Option<usize>) -> Arc<Phase> {
        let phase = Phase::new(name, total, bytes);
        self.phases.lock().push(phase.clone());
        phase
    }

    async fn run_workers<F: Future<Output = ()> + Send + 'static>(
        self: &Arc<Self>,
        phase: &Arc<Phase>,
        worker: impl Fn(Arc<Self>, Arc<Phase>) -> F,
    ) {
        let tasks = Tasks::new();
        let start = |_| tasks.done_in_background(worker(self.clone(), phase.clone()));
        join_all((0..self.plan.concurrency).map(start)).await;
        phase.bar.clear();
    }

    async fn write_objects(self: Arc<Self>, phase: Arc<Phase>) {
        let is_over = |duration| Clock::System.since(phase.start) >= duration;
        while self.may_add_load(&phase) {
            let index = phase.take_index();
            // However short the duration, there is an object to measure.
            if index >= self.plan.count || (index > 0 && self.plan.duration.is_some_and(is_over)) {
                return;
            }
            let on_attempt = |key| {
                self.ledger.lock().unconfirmed.insert(key);
            };
            let write = async {
                let written = self.target.write(index, self.payload.content(index), on_attempt);
                written.await.map_err(|cause| format!("cannot write an object: {cause}"))
            };
            if let Some(key) = self.measure(&phase, write).await {
                let mut ledger = self.ledger.lock();
                ledger.unconfirmed.remove(&key);
                ledger.stored.push((index, key));
            }
        }
    }

    async fn read_objects(self: Arc<Self>, phase: Arc<Phase>) {
        while self.may_add_load(&phase) {
            let next = self.ledger.lock().stored.get(phase.take_index() as usize).copied();
            let Some((index, key)) = next else { return };
            let read = async {
                let mut verifier = Verifier::new(self.payload.content(index));
                let verified = self.target.read(key, &mut verifier).await;
                let verified = verified.and_then(|()| verifier.finish());
                verified.map_err(|cause| format!("cannot read object {key}: {cause}"))
            };
            self.measure(&phase, read).await;
        }
    }

    async fn delete_objects(self: Arc<Self>, phase: Arc<Phase>) {
        while self.may_delete(&phase) {
            let Some(key) = self.take_stored() else { return };
            let delete = async {
                match self.delete(key).await? {
                    Deletion::Deleted => Ok(()),
                    Deletion::NotFound => Err(format!("cannot delete object {key}: not found")),
                }
            };
            self.measure(&phase, delete).await;
        }
    }

    async fn delete_unconfirmed(self: Arc<Self>, phase: Arc<Phase>, keys: Arc<[T::Key]>) {
        while self.may_delete(&phase) {
            let Some(&key) = keys.get(phase.take_index() as usize) else { return };
            self.measure(&phase, self.delete(key)).await;
        }
    }

    fn take_stored(&self) -> Option<T::Key> {
        let mut ledger = self.ledger.lock();
        let (_, key) = ledger.stored.pop()?;
        ledger.unconfirmed.insert(key);
        Some(key)
    }

    async fn delete(&self, key: T::Key) -> Result<Deletion, String> {
        let deleted = self.target.delete(key).await;
        let deletion = deleted.map_err(|cause| format!("cannot delete object {key}: {cause}"))?;
        self.ledger.lock().unconfirmed.remove(&key);
        Ok(deletion)
    }

    fn may_add_load(&self, phase: &Phase) -> bool {
        !self.is_interrupted.load(Ordering::Relaxed) && phase.statistics.lock().errors < MAX_ERRORS
    }

    /// Whether to continue deleting, which is so while some deletes succeed. The limit on
    /// consecutive errors includes the concurrency, because one broken server can fail all requests
    /// in flight at once.
    fn may_delete(&self, phase: &Phase) -> bool {
        phase.statistics.lock().consecutive_errors < MAX_ERRORS + u64::from(self.plan.concurrency)
    }

    async fn measure<R>(
        &self,
        phase: &Phase,
        request: impl Future<Output = Result<R, String>>,
    ) -> Option<R> {
        let start = Clock::System.boot();
        let result = request.await;
        let end = Clock::System.boot();
        let latency = result.is_ok().then(|| end.since(start));
        phase.statistics.lock().record(latency, end.since(phase.start));
        phase.bar.advance();
        self.note(result)
    }

    /// Converts `result` to an `Option`, and records its error if that is the first of the run.
    fn note<R>(&self, result: Result<R, String>) -> Option<R> {
        result.map_err(|error| self.first_error.get_or_init(|| error)).ok()
    }
}

#[cfg(test)]
mod tests;
