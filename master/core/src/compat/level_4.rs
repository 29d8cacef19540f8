//! The roster's rules until an upgrade to feature level 5 is finalized. Without marks, the token
//! decides for a whole directory: an old copy is accepted only if other servers have all its
//! volumes, and two copies that have diverged are both refused.

use dulse_master_raft::{
    cluster_state::{ClusterState, roster::RosterEntry},
    finding::{named, shell_word},
};
use dulse_shared::{
    id::{ServerId, VolumeId},
    wire::{Member, Problem, VolumeConfig},
};

use crate::{
    cluster::Cluster,
    control::enrollment::Enrollment,
    topology::{DivergedCopies, RefusedCopy, Topology, has_healthy_replica},
};

/// Returns why the data directory `copy` is refused, or `None` if it is accepted.
pub(crate) fn refusal(
    state: &ClusterState,
    topology: &Topology,
    known: &RosterEntry,
    copy: &RefusedCopy,
) -> Option<String> {
    if let Some(fork) = topology.copies.fork(copy, known) {
        return Some(diverged(copy, &fork));
    }
    let is_accepted = known.is_met_by(&copy.claim)
        || known.run == copy.entry.run
        || (known.url == copy.entry.url && irreplaceable(state, topology, copy.server).is_empty());
    (!is_accepted).then(|| older_files(copy).unwrap_or_else(|| copy.outdated_message(known)))
}

/// Records in the roster that two copies of a server's directory have diverged. Otherwise whichever
/// returned first after a restart would win. The leader calls this after refusing a heartbeat.
pub(crate) async fn record_fork(cluster: &Cluster, server: ServerId) -> Result<(), Problem> {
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

/// The refusal message for `copy`, which is one of two copies of a directory that have diverged.
pub(crate) fn diverged(copy: &RefusedCopy, fork: &DivergedCopies<'_>) -> String {
    let url = &copy.entry.url;
    let recorded = &fork.recorded.entry.url;
    let other = &fork.other.entry.url;
    format!(
        "volume server {url} is refused, because {recorded} and {other} run on copies of one \
         directory, and {other} has history that the masters lack: run `dulse cluster \
         accept-copy {}` to continue with it, or the same for {recorded} to go without its files",
        shell_word(other)
    )
}

/// The refusal message for a server in which only some volumes are outdated copies. `None` if it
/// reports no such volume.
pub(crate) fn older_files(copy: &RefusedCopy) -> Option<String> {
    let url = &copy.entry.url;
    let volumes = &copy.facts.outdated_volumes;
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
pub fn irreplaceable(state: &ClusterState, topology: &Topology, server: ServerId) -> Vec<VolumeId> {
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
