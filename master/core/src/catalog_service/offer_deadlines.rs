//! How long the leader waits for each volume server to store the catalog's lineage.
//!
//! Every anchor asks all servers, so one hanging disk would delay every anchor. A server that has
//! failed once gets only a short timeout, until it responds in time or restarts.

use std::{collections::HashSet, time::Duration};

use dulse_shared::{id::ServerId, wire::Incarnation};
use parking_lot::Mutex;

/// The normal timeout for a server to store the lineage, which syncs a small file. Callers wait
/// five seconds for the whole lookup.
const FULL_LIMIT: Duration = Duration::from_secs(3);
/// The timeout for a server whose last request failed. It is enough to report a rollback, which
/// needs no write.
const SHORT_LIMIT: Duration = Duration::from_millis(250);

pub(super) type Run = (ServerId, Incarnation);

#[derive(Default)]
pub(super) struct OfferDeadlines {
    failing: Mutex<HashSet<Run>>,
}

impl OfferDeadlines {
    /// Returns the timeout for a lineage request to `run`. An anchor needs at least one of the
    /// `live` servers, so if all are failing, each gets the full timeout.
    pub(super) fn limit(&self, run: Run, mut live: impl Iterator<Item = Run>) -> Duration {
        let failing = self.failing.lock();
        let is_dispensable = failing.contains(&run) && live.any(|other| !failing.contains(&other));
        if is_dispensable { SHORT_LIMIT } else { FULL_LIMIT }
    }

    pub(super) fn note(&self, run: Run, has_failed: bool) {
        let mut failing = self.failing.lock();
        failing.retain(|(server, _)| *server != run.0);
        failing.extend(has_failed.then_some(run));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::server;

    #[test]
    fn a_failing_server_is_waited_for_only_while_no_other_works() {
        let deadlines = OfferDeadlines::default();
        let runs = [1, 2].map(|n| (server(n), Incarnation::default()));
        let limits = || runs.map(|run| deadlines.limit(run, runs.into_iter()));
        assert_eq!(limits(), [FULL_LIMIT; 2]);
        deadlines.note(runs[0], true);
        assert_eq!(limits(), [SHORT_LIMIT, FULL_LIMIT]);
        deadlines.note(runs[1], true);
        assert_eq!(limits(), [FULL_LIMIT; 2]);
        deadlines.note(runs[0], false);
        assert_eq!(limits(), [FULL_LIMIT, SHORT_LIMIT]);
    }
}
