//! The timestamp of a write.

use serde::{Deserialize, Serialize};

/// The time at which the primary ordered a write, in Unix nanoseconds. It increases within a
/// volume, and is stored as a record's `append_at_ns`. TTLs count from it, but only the log order
/// determines a needle's latest version.
#[derive(
    Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug, Default, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct Ts(pub u64);

impl Ts {
    /// The timestamp for a write at `now_ns`. It exceeds `last` even if the clock stepped backward.
    #[must_use]
    pub const fn next(now_ns: u64, last: Self) -> Self {
        let above = last.0.saturating_add(1);
        Self(if now_ns > above { now_ns } else { above })
    }
}
