//! Timelines, which decide which masters control a cluster after one master has continued without
//! its quorum.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The number of random low bits in a timeline, so that two recoveries in the same second get
/// different timelines.
const RANDOM_BITS: u32 = 20;

/// A branch of the masters' history. Each `dulse cluster recover --survivor` begins a higher
/// timeline, which supersedes all lower ones: volume servers ignore the masters of a lower
/// timeline, and those masters stop.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Timeline(u64);

impl Timeline {
    /// Whether this is the first timeline, which means that the cluster was never recovered from a
    /// surviving master.
    pub fn is_initial(&self) -> bool {
        *self == Self::default()
    }

    /// Returns a timeline above this one. It is based on the clock, so that it is also above
    /// timelines that began on other masters after this master had stopped.
    #[must_use]
    pub fn successor(self, unix_secs: u32, random: u32) -> Self {
        let by_clock = u64::from(unix_secs) << RANDOM_BITS;
        let random = u64::from(random) % (1 << RANDOM_BITS);
        Self(by_clock.max(self.0.saturating_add(1)).saturating_add(random))
    }
}

impl fmt::Display for Timeline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_recovery_wins_and_a_successor_is_higher_whatever_the_clock_says() {
        let first = Timeline::default().successor(1_000, u32::MAX);
        assert!(Timeline::default().successor(1_001, 0) > first);
        assert!(first.successor(0, 0) > first);
        assert_ne!(Timeline::default().successor(1_000, 7), first);
    }
}
