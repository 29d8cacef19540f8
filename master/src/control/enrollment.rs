//! Keeps the roster: the leader records each server's address and latest token, and every master refuses a
//! directory that lacks the token.
//!
//! Such a directory is an old copy, so it would deny files that were acknowledged since. If it has replaced the
//! original at the same address, and other servers have all its volumes, it is accepted and repaired from them.

use std::time::Duration;

use dulse_protocol::heartbeat::{HeartbeatError, Refusal, ServerFacts};
use dulse_shared::{
    clock::BootTime,
    id::{ServerId, VolumeId},
    wire::{Code, FeatureLevel, Heartbeat, Member, Problem, RunToken, VolumeConfig},
};
use tokio::time::timeout;

use crate::{
    cluster::{Cluster, volume_ids},
    cluster_state::{
        ClusterState,
        desired::DesiredChange,
        roster::{Claim, RosterEntry},
    },
    finding::{named, shell_word},
    topology::{
        DirectoryFacts, Fork, Received, RefusedCopy, Rejection, Topology, has_healthy_replica,
    },
};

/// A heartbeat waits this long for a running server's new token. A slow log must not make the server seem dead.
const TOKEN_WAIT: Duration = Duration::from_millis(300);

/// A change of the roster that a heartbeat calls for.
pub(crate) struct Enrollment {
    server: ServerId,
    entry: RosterEntry,
    /// The generation of the present entry.
    replaces: Option<u64>,
    is_new_run: bool,
}

/// Records a heartbeat in the topology, unless it is from a copy of a directory.
pub(super) fn admit(
    cluster: &Cluster,
    topology: &mut Topology,
    heartbeat: Heartbeat,
    facts: &ServerFacts,
    now: BootTime,
) -> Result<(Received, Option<Enrollment>), HeartbeatError> {
    let claim = &Claim { generation: facts.generation, tokens: facts.tokens.clone() };
    let facts = DirectoryFacts {
        is_beside_master: facts.is_beside_master,
        outdated_volumes: facts.outdated_volumes.clone(),
    };
    // What is listed if the sender is refused.
    let copy = RefusedCopy::of(&heartbeat, claim, facts, now);
    let server = copy.server;
    let known = cluster.log.desired().roster.servers.get(&server).cloned();
    let rival_generation = known.as_ref().and_then(|known| known.rival_generation);
    let entry = RosterEntry { rival_generation, ..copy.entry.clone() };
    if let Some(fork) = known.as_ref().and_then(|known| topology.copies.fork(&copy, known)) {
        let refusal = Refusal::MustNotServe(diverged(&copy, &fork));
        topology.copies.note(copy);
        return Err(refusal.into());
    }
    let is_new_run = known.as_ref().is_none_or(|known| known.run != entry.run);
    let is_due = match &known {
        None => true,
        Some(known) if known.is_met_by(claim) => {
            RosterEntry { generation: known.generation, ..entry.clone() } != **known
        }
        // A later heartbeat of the same run has overtaken this one.
        Some(_) if !is_new_run => false,
        Some(known) => {
            let is_repairable = known.url == entry.url
                && cluster.log.read(|state| irreplaceable(state, topology, server).is_empty());
            if !is_repairable {
                let refusal = outdated(&copy, &known.url);
                topology.copies.note(copy);
                return Err(refusal.into());
            }
            true
        }
    };
    let received = topology.receive(heartbeat, now).map_err(|rejection| match rejection {
        Rejection::Twin { .. } => {
            topology.copies.note(copy.clone());
            HeartbeatError::from(Refusal::MustNotServe(rejection.to_string()))
        }
        Rejection::TooMany => Problem::new(Code::Overloaded, rejection.to_string()).into(),
    })?;
    let replaces = known.map(|known| known.generation);
    Ok((received, is_due.then_some(Enrollment { server, entry, replaces, is_new_run })))
}

/// On the leader, after a refusal. Otherwise whichever side of a fork returned first after a restart would win.
pub(super) async fn record_fork(cluster: &Cluster, server: ServerId) -> Result<(), Problem> {
    let enrollment = cluster.read(|_, topology| {
        let known = topology.roster().entry(server)?;
        let copy = topology.copies.iter().find(|copy| copy.server == server)?;
        let rival_generation = Some(topology.copies.fork(copy, known)?.other.claim.generation);
        let entry = RosterEntry { rival_generation, ..known.clone() };
        let replaces = Some(known.generation);
        known.rival_generation.is_none().then_some(Enrollment {
            server,
            entry,
            replaces,
            is_new_run: true,
        })
    });
    match enrollment {
        Some(enrollment) => enrollment.commit(cluster).await,
        None => Ok(()),
    }
}

fn outdated(copy: &RefusedCopy, original: &str) -> Refusal {
    let url = &copy.entry.url;
    let message = older_files(copy).unwrap_or_else(|| {
        format!(
            "the data directory of {url} is an outdated copy: the server has run at {original} since it \
             was made. Stop this server, and use the original. If that is lost, run `dulse cluster \
             accept-copy {url}`"
        )
    });
    Refusal::MustNotServe(message)
}

/// Why `copy` is refused, if it is one side of a fork.
pub(crate) fn diverged(copy: &RefusedCopy, fork: &Fork<'_>) -> String {
    let (url, recorded, other) = (&copy.entry.url, &fork.recorded.entry.url, &fork.other.entry.url);
    format!(
        "volume server {url} is refused, because {recorded} and {other} run on copies of one \
         directory, and {other} has history that the masters lack: run `dulse cluster \
         accept-copy {}` to continue with it, or the same for {recorded} to go without its files",
        shell_word(other)
    )
}

/// Why a server is refused, if only some of its volumes are older copies.
pub(crate) fn older_files(copy: &RefusedCopy) -> Option<String> {
    let (url, volumes) = (&copy.entry.url, &copy.facts.outdated_volumes);
    (!volumes.is_empty()).then(|| {
        format!(
            "volume server {url} is refused, because its files of {} are older than those that it had: \
             stop it and put the newer ones back, or run `dulse cluster accept-copy {}` if they are \
             permanently lost",
            named(volumes.clone()),
            shell_word(url)
        )
    })
}

/// The volumes of a server whose latest writes no other running server is known to have.
pub(crate) fn irreplaceable(
    state: &ClusterState,
    topology: &Topology,
    server: ServerId,
) -> Vec<VolumeId> {
    let is_current = |member: &Member, config: &VolumeConfig| {
        topology.server(member.server).is_some_and(|other| {
            other.is_alive
                && other.incarnation == member.run
                && has_healthy_replica(other, config.id)
        })
    };
    let is_irreplaceable = |config: &&VolumeConfig| {
        let mut others = config.members.iter().filter(|member| member.server != server);
        config.holders().any(|holder| holder.server == server)
            && !others.any(|member| is_current(member, config))
    };
    state.configs().filter(is_irreplaceable).map(|config| config.id).collect()
}

impl Enrollment {
    /// It gets a generation above that of every other copy, so that those are outdated from then on.
    pub(crate) fn of_copy(topology: &Topology, copy: &RefusedCopy) -> Self {
        let server = copy.server;
        let known = topology.roster().entry(server);
        let copies = topology.copies.iter().filter(|other| other.server == server);
        let generations = copies.map(|other| other.claim.generation);
        let generation = generations.chain(known.and_then(|known| known.rival_generation)).max();
        let entry = RosterEntry { generation: generation.unwrap_or(0), ..copy.entry.clone() };
        Self { server, entry, replaces: known.map(|known| known.generation), is_new_run: true }
    }

    /// On the leader. It fails unless the run is in the roster afterwards: only then may it get an epoch or a lease.
    pub(crate) async fn commit(self, cluster: &Cluster) -> Result<(), Problem> {
        if cluster.feature_level() < FeatureLevel::ROSTER {
            return Ok(());
        }
        let Self { server, entry, replaces, is_new_run } = self;
        let run = entry.run;
        let change = DesiredChange::EnrollServer { server, entry, replaces };
        if is_new_run {
            // So that every copy of the masters' state that has a server can be recognized as one.
            volume_ids::check_database(cluster).await?;
            cluster.log.propose_desired(change).await?;
        } else if let Ok(Err(error)) =
            timeout(TOKEN_WAIT, cluster.log.propose_desired(change)).await
        {
            tracing::warn!("cannot record the token of server {server}, will retry: {error}");
        }
        cluster.refresh();
        match cluster.log.desired().roster.entry(server) {
            Some(entry) if entry.run == run => Ok(()),
            _ => Err(Problem::new(Code::NotReady, "the roster has changed meanwhile: try again")),
        }
    }
}

/// The token that a server is told of.
pub(crate) fn token_of(topology: &Topology, server: ServerId) -> Option<RunToken> {
    let entry = topology.roster().entry(server)?;
    let value = entry.token?;
    let is_contested = topology.copies.iter().any(|copy| copy.claim.tokens.contains(&value));
    Some(RunToken::new(value, entry.generation, is_contested))
}
