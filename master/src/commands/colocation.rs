//! Finds masters that share a process or a disk with a volume server, and so would stop with it.
//!
//! Each process registers its volume servers with its own masters, and a drain asks all masters. A
//! master leaves a drained disk by rejoining, empty, from another disk. The leader therefore lets
//! only one master move at a time, and only while the others keep a quorum. None of this state is
//! replicated.

use std::time::Duration;

use dulse_master_core::{
    cluster::{
        Cluster,
        boards::{Colocation, Colocations, MasterMovePermit},
    },
    health::remove_master,
};
use dulse_shared::{
    id::ServerId,
    net::{
        address::ServerAddress,
        peer::PeerClient,
        public_url::host_of,
        route::{Get, Post},
    },
    wire::{
        ChangeMasters, Code, FindingCode, MasterReport, MasterRole, Problem,
        status::QUORUM_MASTER_SILENCE_MS,
    },
};
use futures_util::future::join_all;

pub(crate) const COLOCATIONS: Get<Colocations> = Get::new("/admin/colocations");
/// The route on the leader's cluster port to which a process posts a master's address, for
/// permission to move that master to another disk.
pub const MOVE_MASTER: Post<String, ()> = Post::new("/leader/move-master");
/// The timeout of a colocation or move request. The master responds from memory, or after a
/// transfer of leadership.
pub const REQUEST_LIMIT: Duration = Duration::from_secs(2);

/// How long a permission to move a master lasts without renewal. The moving process renews it every
/// second.
const PERMISSION_LIMIT: Duration = Duration::from_secs(10);
/// The smallest number of voters that still has a quorum while one of them is moving.
const MIN_VOTERS: usize = 3;
/// How long a drain retries before it reports that a master's move is blocked. By then a moving
/// master is reachable again, and a new leader has reached all other masters.
const OBSTACLE_GRACE: Duration = Duration::from_secs(8);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Whether a master can move off its disk now.
#[derive(Clone, PartialEq, Eq, Debug)]
enum MoveReadiness {
    Ready,
    /// The master must wait, because another master is moving or joining.
    Later,
    Blocked(String),
}

/// The effect on the masters of shutting down a drained volume server.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum ShutdownEffect {
    Unaffected,
    /// The master with this address is about to move to another disk.
    Moving(String),
    /// A master would stop with the server. The message says why, and what to do.
    Remains(String),
    /// A master may stop with the server, for a cause that may resolve itself. The message says
    /// why, and what to do.
    Blocked(String),
}

/// Determines whether shutting down a volume server would also stop a master. Fails unless this
/// master is the leader.
pub(crate) async fn departure(
    cluster: &Cluster,
    peers: &PeerClient,
    server: ServerId,
) -> Result<ShutdownEffect, Problem> {
    let began = cluster.clock.boot();
    loop {
        let departure = match find(cluster, peers, server).await {
            Ok(colocation) => departure_for(cluster, colocation),
            Err(silent) => ShutdownEffect::Blocked(format!(
                "master {silent} on the same machine did not say whether it shares the process or \
                 the disk: check that before you shut the server down"
            )),
        };
        cluster.log.require_leadership()?;
        if !matches!(departure, ShutdownEffect::Blocked(_))
            || cluster.clock.since(began) >= OBSTACLE_GRACE
        {
            return Ok(departure);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Asks the masters whether one of them shares a process or disk with `server`. The error is the
/// address of a master on the same host that is unreachable or too old to respond.
async fn find(
    cluster: &Cluster,
    peers: &PeerClient,
    server: ServerId,
) -> Result<Colocation, ServerAddress> {
    if let Some(colocation) = cluster.colocations.own.lock().get(&server) {
        return Ok(colocation.clone());
    }
    let url = cluster.read(|_, topology| topology.name_of(server));
    let others = cluster.log.other_masters();
    let ask = async |master: ServerAddress| {
        let response = peers.fetch(&master.cluster(), COLOCATIONS, REQUEST_LIMIT).await;
        (master, response)
    };
    let mut found = Ok(Colocation::Separate);
    for (master, response) in join_all(others.flat_map(|m| m.address.parse()).map(ask)).await {
        match response.map(|mut colocations| colocations.remove(&server)) {
            Ok(Some(colocation)) => return Ok(colocation),
            Err(_) if host_of(&master.public()) == host_of(&url) => found = Err(master),
            _ => {}
        }
    }
    found
}

fn departure_for(cluster: &Cluster, colocation: Colocation) -> ShutdownEffect {
    let masters = cluster.log.masters();
    let is_member = |address: &str| masters.iter().any(|master| master.address == address);
    let removal = |master: &str| match masters.len() {
        1 => "it is the only master, so keep the process running".to_owned(),
        _ => format!("to shut it down for good, first run `{}`", remove_master(master)),
    };
    match colocation {
        Colocation::SameProcess { master } if is_member(&master) => ShutdownEffect::Remains(
            format!("its process also runs master {master}: {}", removal(&master)),
        ),
        Colocation::SameDisk { master, has_spare: false } if is_member(&master) => {
            ShutdownEffect::Remains(format!(
                "master {master} remains on its disk, because no other disk is free to take it: keep \
                 this --dir, or add a disk and drain again; to retire a machine of --peers, run \
                 `{}`",
                remove_master(&master)
            ))
        }
        Colocation::SameDisk { master, .. } if is_member(&master) => {
            match readiness(cluster, &master, &masters) {
                MoveReadiness::Ready | MoveReadiness::Later => ShutdownEffect::Moving(master),
                MoveReadiness::Blocked(why) => ShutdownEffect::Blocked(format!(
                    "master {master} remains on its disk, because {why}; keep this --dir until \
                     another drain finds the master gone"
                )),
            }
        }
        _ => ShutdownEffect::Unaffected,
    }
}

fn readiness(cluster: &Cluster, address: &str, masters: &[MasterReport]) -> MoveReadiness {
    let is_taken = cluster.colocations.permission.lock().as_ref().is_some_and(|permission| {
        permission.address != address
            && cluster.clock.since(permission.renewed) < PERMISSION_LIMIT
            && masters.iter().any(|master| master.node == permission.node)
    });
    if is_taken {
        return MoveReadiness::Later;
    }
    // The moving master discards its data, which may be the last intact copy of the catalog.
    if cluster.log.findings().iter().any(|finding| finding.is(FindingCode::CatalogDamaged)) {
        return MoveReadiness::Blocked(
            "a master's catalog is damaged: see `dulse status`".to_owned(),
        );
    }
    readiness_of_others(address, masters)
}

fn readiness_of_others(address: &str, masters: &[MasterReport]) -> MoveReadiness {
    let others = || masters.iter().filter(|master| master.address != address);
    let is_heard = |master: &MasterReport| {
        master.is_this_one || master.heard_ms.is_some_and(|ms| ms <= QUORUM_MASTER_SILENCE_MS)
    };
    if others().any(|master| master.role == MasterRole::Learner && is_heard(master)) {
        MoveReadiness::Later
    } else if let Some(silent) = others().find(|master| !is_heard(master)) {
        MoveReadiness::Blocked(format!("master {} is unreachable: start it", silent.address))
    } else if others().count() + 1 < MIN_VOTERS {
        MoveReadiness::Blocked(format!(
            "moving it needs {MIN_VOTERS} masters: add the missing ones"
        ))
    } else {
        MoveReadiness::Ready
    }
}

/// Permits the master at `address` to stop and rejoin empty, or renews that permission. Fails
/// unless this master is the leader.
pub(crate) async fn permit_move(cluster: &Cluster, address: &str) -> Result<(), Problem> {
    let refused =
        |why| Problem::new(Code::Conflict, format!("cannot move master {address}: {why}"));
    let _alone = cluster.decisions.lock().await;
    let masters = cluster.log.masters();
    cluster.log.require_leadership()?;
    let voter = masters.iter().find(|m| m.address == address && m.role != MasterRole::Learner);
    let voter = voter.ok_or_else(|| refused("it is not a voter of this cluster"))?;
    match readiness(cluster, address, &masters) {
        MoveReadiness::Ready => {}
        MoveReadiness::Later => return Err(refused("another master is moving or joining")),
        MoveReadiness::Blocked(why) => return Err(refused(&why)),
    }
    // The leader must hand over before it moves, because permissions exist only in its memory.
    if voter.is_this_one {
        cluster.log.change_masters(ChangeMasters::Transfer(None)).await?;
        return Err(refused("it has to stop leading first"));
    }
    let address = address.to_owned();
    let node = voter.node.clone();
    let renewed = cluster.clock.boot();
    *cluster.colocations.permission.lock() = Some(MasterMovePermit { address, node, renewed });
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn master(address: &str, role: MasterRole, heard_ms: Option<u64>) -> MasterReport {
        let node = address.to_owned();
        let address = address.to_owned();
        let is_this_one = role == MasterRole::Leader;
        MasterReport { address, node, is_this_one, role, entries_behind: None, heard_ms }
    }

    #[test]
    fn a_master_moves_only_while_the_others_have_a_quorum_without_it() {
        let with = |more: &[MasterReport]| {
            let two =
                [master("a", MasterRole::Leader, None), master("b", MasterRole::Follower, None)];
            readiness_of_others("b", &[&two, more].concat())
        };
        let is_blocked_by = |more: &[MasterReport], cause: &str| matches!(with(more), MoveReadiness::Blocked(why) if why.contains(cause));
        assert_eq!(with(&[master("c", MasterRole::Follower, Some(50))]), MoveReadiness::Ready);
        assert_eq!(with(&[master("c", MasterRole::Learner, Some(50))]), MoveReadiness::Later);
        assert!(is_blocked_by(
            &[master("c", MasterRole::Follower, Some(9_000))],
            "c is unreachable"
        ));
        assert!(is_blocked_by(&[master("c", MasterRole::Learner, None)], "c is unreachable"));
        assert!(is_blocked_by(&[], "needs 3 masters"));
    }
}
