//! The limit on the work of all decisions of one request.
//!
//! Every loop that a policy or a request can lengthen spends steps here. The weights aim at a nanosecond
//! per step at most, which `scripts/check s3-policy-limit` measures. Once the evaluation is aborted, matches
//! return anything, so every decision must be a denial.

use std::{
    collections::BTreeMap,
    fmt,
    sync::{
        OnceLock,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

use parking_lot::Mutex;

/// A few milliseconds, and over twice what deleting 1,000 keys takes under the largest ordinary policies.
pub(crate) const MAX_STEPS: usize = 5_000_000;
/// Of a header or a parameter that a policy tests.
pub const MAX_VALUE_BYTES: usize = 4 << 10;
/// A request with one ordinary decision ends sooner, and would only pay for the cache.
const STEPS_BEFORE_CACHING: usize = 20_000;
const CACHE_STEPS: usize = 30;

/// Why the policies were not evaluated to the end.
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
    /// Of the conditions that hold or fail for the whole request, by their digest.
    results: Mutex<BTreeMap<u128, bool>>,
}

impl Work {
    /// Returns whether the evaluation may go on.
    pub fn spend(&self, steps: usize) -> bool {
        // One task decides a request, so this need not be one atomic operation.
        let total = self.steps().saturating_add(steps);
        self.steps.store(total, Relaxed);
        total <= MAX_STEPS
    }

    /// For comparing these many bytes for equality or order.
    pub(super) fn spend_comparing(&self, bytes: usize) -> bool {
        self.spend(6 + bytes / 16)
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
