//! Attaches an audit recorder to a future, and so to every commit that the future makes.
//!
//! The recorder is a task-local value, because much of the code that commits has access to nothing
//! but a catalog. Work that moves to another task keeps its recorder only through [`inherited`].

use std::{mem, sync::Arc};

use futures_util::future::Either;
use serde::Serialize;

use super::change::{Change, Outcome};

/// The kind of activity that made an audited change.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Source {
    Request,
    Command,
    /// A declarative configuration that a gateway applies at startup.
    Declaration,
    Lifecycle,
    /// The import of a MinIO data directory at startup.
    Import,
    /// Other work of a gateway, such as creating the first access key.
    Gateway,
}

pub trait Recorder: Send + Sync {
    /// Records the changes of one commit. This method must not block.
    fn record(&self, source: Source, changes: Vec<Change>);
}

#[derive(Clone)]
struct Scope {
    recorder: Arc<dyn Recorder>,
    source: Source,
}

tokio::task_local! {
    static SCOPE: Scope;
}

fn current() -> Option<Scope> {
    SCOPE.try_with(Scope::clone).ok()
}

fn within<F: Future>(scope: Option<Scope>, work: F) -> impl Future<Output = F::Output> {
    match scope {
        Some(scope) => Either::Left(SCOPE.scope(scope, work)),
        None => Either::Right(work),
    }
}

/// Runs `work` so that the changes of its commits go to `recorder`, if there is one.
pub fn recorded<F: Future>(
    recorder: Option<Arc<dyn Recorder>>,
    source: Source,
    work: F,
) -> impl Future<Output = F::Output> {
    within(recorder.map(|recorder| Scope { recorder, source }), work)
}

/// Runs `work` with the caller's recorder, but attributes its changes to `source`.
pub fn attributed<F: Future>(source: Source, work: F) -> impl Future<Output = F::Output> {
    within(current().map(|scope| Scope { source, ..scope }), work)
}

/// Wraps `work` so that its changes go to the caller's recorder, even if it runs in another task.
pub fn inherited<F: Future>(work: F) -> impl Future<Output = F::Output> {
    within(current(), work)
}

pub(crate) fn is_recorded() -> bool {
    SCOPE.try_with(|_| ()).is_ok()
}

/// The changes of a commit that is in flight. They are recorded when this value is dropped, so an
/// abandoned commit, as when its client disconnects, is recorded with an unknown outcome.
pub(crate) struct InFlight {
    scope: Option<Scope>,
    changes: Vec<Change>,
}

impl InFlight {
    pub(crate) fn new(changes: Vec<Change>) -> Self {
        Self { scope: current(), changes }
    }

    pub(crate) fn committed(mut self) {
        self.changes.iter_mut().for_each(|change| change.outcome = Outcome::Committed);
    }

    pub(crate) fn not_applied(mut self) {
        self.changes.clear();
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        if let Some(Scope { recorder, source }) = &self.scope
            && !self.changes.is_empty()
        {
            recorder.record(*source, mem::take(&mut self.changes));
        }
    }
}
