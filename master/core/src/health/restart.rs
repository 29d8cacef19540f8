//! Decides when a rolling restart may continue: no replica, shard or vote is missing, and no other
//! server is about to stop.
//!
//! Findings that a stop does not make worse, such as a full disk, do not block it.

use std::time::Duration;

use dulse_shared::{
    id::VolumeId,
    wire::{Code, FindingCode, Member, Problem},
};

use super::{Assessment, uploads};
use crate::{
    cluster::{Cluster, boards::StopTurn},
    topology::{addresses::find_servers, has_healthy_replica, host_of},
};

/// How long a new leader waits before it permits a stop. The previous leader hands over before it
/// stops, and that stop takes this long to appear in the findings.
const NEW_LEADER_WAIT: Duration = Duration::from_secs(4);

/// The findings that mean less redundancy than the cluster should have, or that its state is unknown.
const REDUCED_REDUNDANCY: &[FindingCode] = &[
    FindingCode::CatalogDamaged,
    FindingCode::CatalogTransferFailed,
    FindingCode::DiskStalled,
    FindingCode::LeaderUnreachable,
    FindingCode::MastersMissing,
    FindingCode::MasterBehind,
    FindingCode::MasterDiskFull,
    FindingCode::MasterGone,
    FindingCode::MasterJoining,
    FindingCode::MasterLagging,
    FindingCode::NoLeader,
    FindingCode::ServerGone,
    FindingCode::Starting,
    FindingCode::VolumeBehind,
    FindingCode::VolumeDegraded,
    FindingCode::VolumeMissing,
    FindingCode::VolumeMoving,
    FindingCode::VolumeShardsLost,
    FindingCode::VolumeUnavailable,
    FindingCode::VolumeUnderReplicated,
];

/// Why no server should stop now, or `None` if one may.
pub fn obstacle(cluster: &Cluster, assessment: &Assessment) -> Option<String> {
    // A failed disk counts only while it costs a vote. Its replicas have their own findings.
    let lacks_vote = !cluster.log.masters_with_full_disks().is_empty();
    let finding = assessment.health.findings.iter().find(|finding| {
        REDUCED_REDUNDANCY.iter().any(|code| finding.is(*code))
            || (lacks_vote && finding.is(FindingCode::DiskFailed))
    });
    // The remedy is left out, because it is for a server that does not return.
    finding.map(|finding| finding.cause().to_owned()).or_else(|| {
        cluster.read(|_, topology| {
            let stopping = topology.alive().find(|server| server.stopping)?;
            Some(format!("volume server {} is shutting down", stopping.url))
        })
    })
}

/// Permits the server or machine at `address` to stop in a rolling restart. Returns `None` if it
/// may stop now, and otherwise why it must wait.
pub fn take_turn(
    cluster: &Cluster,
    assessment: &Assessment,
    address: &str,
) -> Result<Option<String>, Problem> {
    let term = cluster.log.confirmed_term().ok_or_else(|| cluster.log.not_leading(None))?;
    let address = cluster.server_name(address);
    let (holder, servers) = cluster.read(|_, topology| {
        let named = find_servers(topology, address)?;
        // Any running volume server represents its whole process.
        let first = named.iter().find(|server| server.is_alive).unwrap_or(&named[0]);
        let holder = Member { server: first.id, run: first.incarnation };
        Ok::<_, Problem>((holder, named.iter().map(|server| server.id).collect()))
    })?;
    let mut turns = cluster.stop_turns.lock();
    let now = cluster.clock.boot();
    turns.term.take_if(|(known, _)| *known != term);
    let (_, first_request_at) = *turns.term.get_or_insert((term, now));
    if let Some(turn) = cluster.open_turn(&mut turns).filter(|turn| turn.holder != holder) {
        return Ok(Some(format!("{} has the turn to restart", turn.address)));
    }
    if let Some(reason) = obstacle(cluster, assessment) {
        return Ok(Some(reason));
    }
    if assessment.masters.len() > 1 && now.since(first_request_at) < NEW_LEADER_WAIT {
        return Ok(Some("the leader is confirming that no other master has stopped".to_owned()));
    }
    turns.current =
        Some(StopTurn { address: address.to_owned(), holder, servers, granted_at: now });
    Ok(None)
}

/// Whether reads, uploads and the masters' quorum survive the stop of any one machine. One process
/// can run several volume servers and masters.
pub fn is_redundant(cluster: &Cluster, Assessment { tolerance, masters, .. }: &Assessment) -> bool {
    let hosts = || masters.iter().map(|master| host_of(&master.address));
    tolerance.machines != Some(0)
        && hosts().all(|host| hosts().filter(|other| *other == host).count() <= tolerance.masters)
        && uploads::outlast_any_machine(cluster)
}

/// The volumes of a restarted server that are about to be in sync. Those that also lack another server's
/// replica are left out: their repair may take hours, and this server must serve meanwhile.
pub fn syncing_volumes(cluster: &Cluster, member: Member) -> Result<Vec<VolumeId>, Problem> {
    cluster.log.require_leadership()?;
    cluster.rebuild_if_stale();
    let layouts = cluster.layouts();
    cluster.read(|state, topology| {
        let server = topology.server(member.server);
        let server = server.filter(|server| server.is_alive && server.incarnation == member.run);
        let server = server.ok_or_else(|| {
            Problem::new(Code::NotReady, "the leader has no report from this server yet")
        })?;
        let is_syncing = |id: &VolumeId| {
            let running = || topology.alive().filter(|it| has_healthy_replica(it, *id)).count();
            layouts.volumes.get(id).is_some_and(|placed| !placed.is_in_sync)
                && state.volume(*id).is_some_and(|config| running() >= config.log_copies())
        };
        Ok(server.volumes.keys().copied().filter(is_syncing).collect())
    })
}
