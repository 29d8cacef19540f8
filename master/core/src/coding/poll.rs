//! Asks every live volume server for its shards, replicas and jobs.

use std::{
    collections::{BTreeMap, HashMap},
    time::Duration,
};

use dulse_shared::{
    id::{ClusterId, ServerId},
    net::{peer::PeerClient, routes},
    wire::{
        CodingPoll, CodingReport, Incarnation, Neighbour,
        coding_poll::{PollQuery, digest},
    },
};
use futures_util::future::join_all;
use tokio::sync::Semaphore;

use crate::cluster::{Cluster, boards::CodingSurvey, revision::Revision};

/// The timeout for polling one server. A slower server counts as unreachable in this poll.
const LIMIT: Duration = Duration::from_secs(3);
/// The maximum total number of server addresses in the polls in flight. Telling every server about
/// every other at once would take quadratic memory.
const MAX_NEIGHBOURS_SENT: usize = 10_000;

#[derive(Default)]
pub(super) struct Poller {
    servers: Vec<Neighbour>,
    /// The server runs that have already received the current `servers` list.
    told: HashMap<ServerId, Incarnation>,
    /// The reports of the servers that responded to the last poll, each with its digest.
    reports: BTreeMap<ServerId, (u64, CodingReport)>,
    /// The cluster's revision at the last poll.
    revision: Option<Revision>,
}

impl Poller {
    /// Returns `None` if the last survey is still right.
    pub(super) async fn poll(
        &mut self,
        cluster: &Cluster,
        peers: &PeerClient,
        id: ClusterId,
        with_replicas: bool,
    ) -> Option<CodingSurvey> {
        let revision = Some(cluster.revision());
        let (servers, runs): (Vec<Neighbour>, BTreeMap<ServerId, Incarnation>) =
            cluster.read(|_, topology| {
                topology.alive().map(|it| (it.as_neighbour(), (it.id, it.incarnation))).unzip()
            });
        if servers != self.servers {
            (self.servers, self.told) = (servers, HashMap::new());
        }
        let turns = Semaphore::new(MAX_NEIGHBOURS_SENT.div_ceil(self.servers.len().max(1)));
        let ask = async |known: &Neighbour| {
            let is_told = self.told.get(&known.server) == runs.get(&known.server);
            let (_turn, servers) = if is_told {
                (None, Vec::new())
            } else {
                (turns.acquire().await.ok(), self.servers.clone())
            };
            let poll = CodingPoll { cluster: id, servers, with_replicas };
            let query = PollQuery { known: self.reports.get(&known.server).map(|it| it.0) };
            let response = peers
                .post(&known.cluster_url, routes::CODING_POLL.with(&query), &poll, LIMIT)
                .await;
            let report: Option<CodingReport> = response
                .inspect_err(|error| tracing::debug!("cannot poll for shards: {error}"))
                .ok()?;
            let latest = report.as_ref().or(self.reports.get(&known.server).map(|it| &it.1))?;
            // Another server may have taken the address.
            (latest.server == known.server && runs.get(&latest.server) == Some(&latest.run))
                .then_some((known.server, report))
        };
        let responses = join_all(self.servers.iter().map(ask)).await;
        let has_news = self.take_responses(responses.into_iter().flatten());
        if std::mem::replace(&mut self.revision, revision) == revision && !has_news {
            return None;
        }
        cluster.read(|state, topology| {
            let reports: Vec<_> = self.reports.values().map(|(_, report)| report).collect();
            let mut survey = CodingSurvey::new(state, runs, &reports);
            let troubled =
                topology.alive().filter(|at| at.dirs.iter().any(|dir| dir.trouble.is_some()));
            survey.troubled = troubled.map(|server| server.id).collect();
            Some(survey)
        })
    }

    /// Keeps the reports of the servers that responded, and no others. A response without a report
    /// confirms the last one. Returns whether anything may have changed.
    fn take_responses(
        &mut self,
        responses: impl Iterator<Item = (ServerId, Option<CodingReport>)>,
    ) -> bool {
        let mut before = std::mem::take(&mut self.reports);
        let mut has_news = false;
        for (server, report) in responses {
            has_news |= report.is_some();
            let new = report.map(|report| (digest(&report), report));
            if let Some((digest, report)) = new.or(before.remove(&server)) {
                self.told.insert(server, report.run);
                self.reports.insert(server, (digest, report));
            }
        }
        has_news || !before.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::server;

    #[test]
    fn a_confirmed_report_is_kept_and_that_of_a_silent_server_is_dropped() {
        let report = |n| CodingReport {
            server: server(n),
            run: Incarnation(1),
            shards: Vec::new(),
            replicas: Vec::new(),
            jobs: Vec::new(),
        };
        let mut poller = Poller::default();
        assert!(poller.take_responses([1, 2].map(|n| (server(n), Some(report(n)))).into_iter()));
        assert!(!poller.take_responses([1, 2].map(|n| (server(n), None)).into_iter()));
        assert!(poller.take_responses([(server(2), None)].into_iter()));
        assert_eq!(poller.reports.into_values().map(|it| it.1).collect::<Vec<_>>(), [report(2)]);
    }
}
