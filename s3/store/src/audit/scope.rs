//! Ties a recorder to a piece of work, and so to every commit that the work makes.
//!
//! The recorder is a task-local value, because many commits are made with nothing but a catalog. Work that moves to
//! another task keeps its recorder only through [`inherited`].

use std::{mem, sync::Arc};

use futures_util::future::Either;
use serde::Serialize;

use super::change::{Change, Outcome};

/// What made a change.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Source {
    Request,
    Command,
    /// A declaration that a gateway applies at its start.
    Declaration,
    Lifecycle,
    /// The import of MinIO's directory at a server's start.
    Import,
    /// Other work of a gateway, such as creating the first access key.
    Gateway,
}

pub trait Recorder: Send + Sync {
    /// Takes the changes of one commit. It must not block.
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

/// Gives the changes of `work` to `recorder`, if there is one.
pub fn recorded<F: Future>(
    recorder: Option<Arc<dyn Recorder>>,
    source: Source,
    work: F,
) -> impl Future<Output = F::Output> {
    within(recorder.map(|recorder| Scope { recorder, source }), work)
}

/// Gives the changes of `work` to the caller's recorder, under another source.
pub fn attributed<F: Future>(source: Source, work: F) -> impl Future<Output = F::Output> {
    within(current().map(|scope| Scope { source, ..scope }), work)
}

/// Gives the changes of `work` to the caller's recorder, in whichever task it runs.
pub fn inherited<F: Future>(work: F) -> impl Future<Output = F::Output> {
    within(current(), work)
}

pub(crate) fn is_recorded() -> bool {
    SCOPE.try_with(|_| ()).is_ok()
}

/// The changes of a commit that is being sent. They are recorded when this is dropped, so a commit that is abandoned,
/// as when its client disconnects, is recorded as unknown.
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
