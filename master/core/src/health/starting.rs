//! Reports `STARTING` instead of the findings that only mean that a master has not heard from its
//! peers yet. Their remedies, such as a restore or a recovery, would do harm.
//!
//! Each wait has a limit, after which the real findings are shown.

use std::time::Duration;

use dulse_master_raft::finding::{Finding, Verdict};
use dulse_shared::wire::{FindingCode, MasterRole};

use super::{Assessment, Health, report::Redundancy};
use crate::{
    cluster::{Cluster, boards::Awaited},
    placement::has_left,
    plan::new_volumes::listed,
};

/// How long after its start a master may be without a leader. The other masters of a rebooted
/// cluster start a little later, and a replacement has to be admitted first.
pub(super) const JOIN_LIMIT: Duration = Duration::from_secs(10);
/// How long an election, or a peer's first message, may take: several election timeouts, and ten
/// heartbeat intervals.
pub(super) const HEARING_LIMIT: Duration = Duration::from_secs(5);

pub(super) const ELECTING: &str = "the masters are electing a leader";
pub(super) const CATCHING_UP: &str = "this master is catching up with the leader";

/// The findings that a normal start causes, until the other processes have started too.
const OF_A_START: [FindingCode; 4] = [
    FindingCode::LeaderUnreachable,
    FindingCode::MastersMissing,
    FindingCode::NoVolumeServer,
    FindingCode::TooFewServers,
];

impl Assessment {
    /// Replaces the findings that are premature on this master.
    pub(super) fn unless_premature(mut self, cluster: &Cluster) -> Self {
        if cluster.log.stray().is_some() || cluster.log.removal().is_some() {
            return self;
        }
        cluster.observe_peers();
        if let Some(sentence) = start(cluster, &self).or_else(|| election(cluster, &self)) {
            return self.starting(sentence);
        }
        if let Some(unheard) = only_unheard_peers(cluster, &self) {
            let sentence = format!("the leader is waiting to hear from {}", listed(unheard));
            let mut findings = std::mem::take(&mut self.health.findings);
            findings.retain(|finding| finding.in_progress);
            findings.push(Finding::new(FindingCode::Starting, sentence).at_most(Verdict::AtRisk));
            self.health = Health::of(findings, Redundancy::None);
            self.unreachable_masters.clear();
        }
        self
    }

    /// Replaces all findings and notices with one that says what this master waits for. The verdict
    /// stays, unless it is healthy.
    pub(super) fn starting(mut self, sentence: &str) -> Self {
        let verdict = self.health.verdict.max(Verdict::AtRisk);
        let finding = Finding::new(FindingCode::Starting, sentence).at_most(verdict);
        self.health = Health::of(vec![finding], Redundancy::None);
        self.notices.clear();
        self.tolerance = self.tolerance.unknown();
        self.erasure_coding.tolerated_failures = None;
        self
    }
}

/// What a master that has just started still waits for.
fn start(cluster: &Cluster, Assessment { health, .. }: &Assessment) -> Option<&'static str> {
    let Some(joined_at) = cluster.onsets.joined_at() else {
        // A master is elected without a cluster only if all masters are empty.
        let is_lost = cluster.log.is_elected() && health.count(FindingCode::MastersLost) > 0;
        let is_early = cluster.clock.since(cluster.started) < JOIN_LIMIT;
        return (is_early && !is_lost).then_some("this master is starting, and has no leader yet");
    };
    if cluster.clock.since(joined_at) >= HEARING_LIMIT {
        return None;
    }
    let (has_unheard, has_lost) = cluster.read(|state, topology| {
        let mut unheard = topology.servers().filter(|server| !topology.has_reported(server.id));
        let has_lost = topology.servers().any(|server| !server.is_alive && server.seq > 0);
        (unheard.any(|server| !has_left(state, topology, server)), has_lost)
    });
    let is_of_a_start =
        |finding: &Finding| !finding.in_progress && OF_A_START.iter().any(|it| finding.is(*it));
    let is_waiting = has_unheard || (!has_lost && health.findings.iter().any(is_of_a_start));
    is_waiting.then_some("this master is starting, and is waiting to hear from the other servers")
}

/// [`ELECTING`], if the leader was lost a moment ago and a majority can elect another.
fn election(cluster: &Cluster, assessment: &Assessment) -> Option<&'static str> {
    if assessment.health.count(FindingCode::NoLeader) == 0 {
        return None;
    }
    let Some(waited) = cluster.onsets.waited_for(&Awaited::Leader, cluster.clock.boot()) else {
        // The election ended during the assessment.
        return Some(ELECTING);
    };
    let voters = || assessment.masters.iter().filter(|it| it.role != MasterRole::Learner);
    let reachable = voters().filter(|it| !assessment.unreachable_masters.contains(&it.address));
    let can_elect = reachable.count() > voters().count() / 2 && cluster.log.obstacle().is_none();
    (can_elect && waited < HEARING_LIMIT).then_some(ELECTING)
}

/// The addresses of the masters and volume servers that count as gone, if nothing else needs an
/// operator, and this leader has only just begun to wait for each of them. That is the case after
/// an election, and while a master or a server is added.
fn only_unheard_peers(cluster: &Cluster, assessment: &Assessment) -> Option<Vec<String>> {
    let mut for_operator =
        assessment.health.findings.iter().filter(|it| !it.in_progress).peekable();
    for_operator.peek()?;
    let is_about_a_peer =
        |it: &Finding| it.is(FindingCode::MasterGone) || it.is(FindingCode::ServerGone);
    if !cluster.log.leads() || !for_operator.all(is_about_a_peer) {
        return None;
    }
    let masters = assessment.unreachable_masters.iter();
    let mut gone: Vec<(Awaited, String)> =
        masters.map(|address| (Awaited::Master(address.clone()), address.clone())).collect();
    cluster.read(|state, topology| {
        let servers =
            topology.servers().filter(|it| !it.is_alive && !has_left(state, topology, it));
        gone.extend(servers.map(|server| (Awaited::Server(server.id), server.url.clone())));
    });
    let now = cluster.clock.boot();
    let is_recent = |(peer, _): &(Awaited, String)| {
        cluster.onsets.waited_for(peer, now).is_some_and(|waited| waited < HEARING_LIMIT)
    };
    let are_all_recent = !gone.is_empty() && gone.iter().all(is_recent);
    are_all_recent.then(|| gone.into_iter().map(|(_, address)| address).collect())
}
