//! Makes the erasure coding poll conditional, so that thousands of unchanged shards are not listed
//! every second.
//!
//! A master names the digest of the last report that it has. If the server's report has the same
//! digest, it responds with `null`. A server of an earlier release ignores the query, and one that
//! hashes differently never finds a match, so both send the report.

use std::hash::{DefaultHasher, Hash, Hasher};

use crate::wire::CodingReport;
use serde::{Deserialize, Serialize};

/// The query of a poll.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct PollQuery {
    /// The [`digest`] of the report that the master has from this server.
    pub known: Option<u64>,
}

impl PollQuery {
    /// The response to this poll: `report`, unless the master has it.
    pub fn respond(self, report: CodingReport) -> Option<CodingReport> {
        self.known.is_none_or(|known| known != digest(&report)).then_some(report)
    }
}

pub fn digest(report: &CodingReport) -> u64 {
    let CodingReport { server, run, shards, replicas, jobs } = report;
    let mut hasher = DefaultHasher::new();
    (server, run, shards, replicas, jobs).hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use crate::{
        id::{ServerId, VolumeId},
        wire::{Epoch, Incarnation, ReplicaReport},
    };

    use super::*;

    #[test]
    fn a_report_is_left_out_only_if_the_master_has_that_very_one() {
        let report = |run, is_sound| CodingReport {
            server: ServerId::from(1),
            run: Incarnation(run),
            shards: Vec::new(),
            replicas: vec![ReplicaReport {
                volume: VolumeId::new(1).unwrap(),
                epoch: Epoch(1),
                base: None,
                is_sound,
                wants_vacuum: false,
            }],
            jobs: Vec::new(),
        };
        let query = PollQuery { known: Some(digest(&report(1, true))) };
        assert_eq!(query.respond(report(1, true)), None);
        assert!(query.respond(report(1, false)).is_some());
        assert!(query.respond(report(2, true)).is_some());
        assert!(PollQuery::default().respond(report(1, true)).is_some());
    }
}
