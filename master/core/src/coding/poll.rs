//! Asks every live volume server for its shards, replicas and jobs.

use std::{
    collections::{BTreeMap, HashMap},
    time::Duration,
};

use dulse_shared::{
    id::{ClusterId, ServerId},
    net::peer::PeerClient,
    wire::{CodingPoll, CodingReport, Incarnation, Neighbour},
};
use futures_util::future::join_all;
use tokio::sync::Semaphore;

use crate::cluster::{Cluster, boards::CodingSurvey};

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
}

impl Poller {
    pub(super) async fn poll(
        &mut self,
        cluster: &Cluster,
        peers: &PeerClient,
        id: ClusterId,
        with_replicas: bool,
    ) -> CodingSurvey {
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
            let report = peers.post(&known.cluster_url, CodingPoll::ROUTE, &poll, LIMIT).await;
            let report =
                report.inspect_err(|error| tracing::debug!("cannot poll for shards: {error}"));
            // Another server may have taken the address.
            report.ok().filter(|report: &CodingReport| {
                runs.get(&report.server) == Some(&report.run) && report.server == known.server
            })
        };
        let reports = join_all(self.servers.iter().map(ask)).await;
        let reports: Vec<CodingReport> = reports.into_iter().flatten().collect();
        self.told.extend(reports.iter().map(|report| (report.server, report.run)));
        cluster.read(|state, topology| {
            let mut survey = CodingSurvey::new(state, runs, &reports);
            let troubled =
                topology.alive().filter(|at| at.dirs.iter().any(|dir| dir.trouble.is_some()));
            survey.troubled = troubled.map(|server| server.id).collect();
            survey
        })
    }
}
