//! Lets periodic work that visits every volume be skipped while its inputs stay the same.
//!
//! Such work also depends on time, as when a delay ends. So it is repeated after a pause that grows
//! with the number of volumes. In a small cluster that pause is shorter than any loop's own.

use std::time::Duration;

use dulse_shared::clock::BootTime;

const PAUSE_PER_VOLUME: Duration = Duration::from_millis(5);
const MAX_PAUSE: Duration = Duration::from_secs(10);

/// Identifies what a master knows about the cluster. It changes with the replicated state, the
/// leadership, the layouts, and whatever in the topology causes their rebuild.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Revision {
    pub(super) applied: u64,
    pub(super) confirmed_term: Option<u64>,
    /// Whether this master still waits for the servers' first heartbeats.
    pub(super) is_starting: bool,
    /// The number of topology changes and rebuilds of the layouts.
    pub(super) changes: u64,
    pub(super) volumes: usize,
}

impl Revision {
    /// How long the result of work on this revision stays valid.
    pub(crate) fn lifetime(self) -> Duration {
        let volumes = u32::try_from(self.volumes).unwrap_or(u32::MAX);
        PAUSE_PER_VOLUME.saturating_mul(volumes).min(MAX_PAUSE)
    }
}

/// Decides whether a loop's next round is needed. `T` holds the round's inputs besides the
/// [`Revision`].
#[derive(Debug, Default)]
pub(crate) struct RoundGate<T = ()> {
    last: Option<(Revision, T, BootTime)>,
}

impl<T: PartialEq> RoundGate<T> {
    /// Whether a round with these inputs is due. If so, the caller must run it.
    pub(crate) fn admits(&mut self, revision: Revision, inputs: T, now: BootTime) -> bool {
        let is_repetition = self.last.as_ref().is_some_and(|(last, last_inputs, at)| {
            (*last, last_inputs) == (revision, &inputs) && now.since(*at) < revision.lifetime()
        });
        if !is_repetition {
            self.last = Some((revision, inputs, now));
        }
        !is_repetition
    }

    /// Admits the next round whatever its inputs, because work is under way.
    pub(crate) fn open(&mut self) {
        self.last = None;
    }
}

#[cfg(test)]
mod tests;
