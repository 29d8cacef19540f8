//! The progress of a listing, an undelete or an erase.

use std::{fmt, sync::Arc};

use dulse_shared::id::Fid;

/// A step of a long call.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Event<'a> {
    /// `done` of `total` volumes are listed.
    Listed { done: u64, total: u64 },
    /// A search has found versions of this many fids so far.
    Searched { fids: u64 },
    /// An undelete is done with one of its `total` files.
    Undeleted { fid: Fid, outcome: &'a Outcome, total: u64 },
    /// The vacuums of an erase have read this much.
    Vacuumed { done_bytes: u64, total_bytes: u64 },
    /// The step that the last events were about has ended.
    StepEnded,
    /// A message for the operator, such as the reason for a wait.
    Notice(&'a str),
}

/// What an undelete has done with one file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Outcome {
    Restored,
    Replaced,
    /// The file is there already.
    Unchanged,
    /// The file was overwritten, and is left as it is.
    Differs,
    /// The fid was written or deleted after the range, or during the run.
    ChangedLater,
    Failed(String),
}

type Callback = dyn Fn(Event<'_>) + Send + Sync;

/// A progress callback. The default one does nothing.
#[derive(Clone, Default)]
pub struct Observer(Option<Arc<Callback>>);

impl Observer {
    pub fn new(callback: impl Fn(Event<'_>) + Send + Sync + 'static) -> Self {
        Self(Some(Arc::new(callback)))
    }

    pub(crate) fn notify(&self, event: Event<'_>) {
        self.0.iter().for_each(|callback| callback(event));
    }
}

impl fmt::Debug for Observer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Observer").finish_non_exhaustive()
    }
}
