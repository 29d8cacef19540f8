//! Limits the total work that the access decisions of one request may take.
//!
//! Every loop whose length a policy or a request can control spends steps here. The weights aim at
//! no more than a nanosecond per step, which `scripts/check s3-policy-limit` measures. Once an
//! evaluation is aborted, match results are arbitrary, so every decision must be a denial.

use std::{
    collections::BTreeMap,
    fmt,
    sync::{
        OnceLock,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
};

use parking_lot::Mutex;

/// The work limit of one request, which amounts to a few milliseconds. It is over twice the cost of
/// deleting 1,000 keys under the largest ordinary policies.
pub(crate) const MAX_STEPS: usize = 5_000_000;
/// The maximum size of a header or parameter that a policy tests.
pub const MAX_VALUE_BYTES: usize = 4 << 10;
/// The number of steps after which condition results are cached. A request with one ordinary
/// decision ends sooner, and would gain nothing from the cache.
const STEPS_BEFORE_CACHING: usize = 20_000;
const CACHE_STEPS: usize = 30;

/// Why the evaluation of a request's policies was aborted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Abort {
    OverLimit,
    Oversized,
    AmbiguousTag,
}

#[derive(Default)]
pub struct Work {
    steps: AtomicUsize,
    cause: OnceLock<Abort>,
    lacks_address: AtomicBool,
    /// The cached results of conditions that are constant for the whole request, by digest.
    results: Mutex<BTreeMap<u128, bool>>,
}

impl Work {
    /// Charges `steps` to the request. Returns false once the limit is exceeded and the evaluation
    /// must stop.
    pub fn spend(&self, steps: usize) -> bool {
        // Only one task evaluates a request, so the load and the store need not be one atomic
        // operation.
        let total = self.steps().saturating_add(steps);
        self.steps.store(total, Relaxed);
        total <= MAX_STEPS
    }

    /// Charges the cost of comparing this many bytes. Returns false once the limit is exceeded.
    pub(super) fn spend_comparing(&self, bytes: usize) -> bool {
        self.spend(6 + bytes / 16)
    }

    /// Records that a policy has asked for the client's address, which an unlisted proxy hides.
    pub fn note_unknown_address(&self) {
        self.lacks_address.store(true, Relaxed);
    }

    pub fn lacks_address(&self) -> bool {
        self.lacks_address.load(Relaxed)
    }

    pub(super) fn steps(&self) -> usize {
        self.steps.load(Relaxed)
    }

    pub(super) fn abort(&self, cause: Abort) {
        self.cause.get_or_init(|| cause);
        self.spend(usize::MAX);
    }

    pub(crate) fn aborted(&self) -> Option<Abort> {
        (self.steps() > MAX_STEPS).then(|| *self.cause.get().unwrap_or(&Abort::OverLimit))
    }

    pub(super) fn cached(&self, digest: u128, evaluate: impl FnOnce() -> bool) -> bool {
        if self.steps() < STEPS_BEFORE_CACHING {
            return evaluate();
        }
        self.spend(CACHE_STEPS);
        *self.results.lock().entry(digest).or_insert_with(evaluate)
    }
}

impl fmt::Display for Abort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OverLimit => write!(
                f,
                "evaluating the policies exceeds the work limit of {MAX_STEPS} steps per request: \
                 use fewer keys per request, or fewer wildcards"
            ),
            Self::Oversized => write!(
                f,
                "a header or parameter that a policy tests exceeds {MAX_VALUE_BYTES} bytes"
            ),
            Self::AmbiguousTag => f.write_str(
                "a tag that a policy uses as a variable has several values, under names that \
                 differ only in case",
            ),
        }
    }
}
