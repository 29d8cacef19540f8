//! Masters that share a process or a disk with a volume server, and so would stop with it.
//!
//! Each process tells its own masters, and a drain asks all of them. A master leaves a drained disk by
//! rejoining empty from another one, so the leader lets only one do so at a time, and only while the others
//! keep a quorum. None of this is replicated.

use std::time::Duration;

use dulse_master_core::cluster::{
    Cluster,
    boards::{Colocation, Colocations, Permission},
};
use dulse_shared::{
    id::ServerId,
    net::{address::ServerAddress, peer::PeerClient, public_url::host_of},
    wire::{ChangeMasters, Code, FeatureLevel, MasterReport, MasterRole, Problem},
};
use futures_util::future::join_all;

/// `GET` on a master's cluster port. Returns [`Colocations`].
pub(crate) const COLOCATIONS: &str = "/admin/colocations";
/// `POST` a master's address to the leader's cluster port, for permission to move it.
pub const MOVE_MASTER: &str = "/leader/move-master";
/// Both routes respond from memory, or after a transfer of leadership.
pub const REQUEST_LIMIT: Duration = Duration::from_secs(2);

/// A process that moves a master renews its permission every second.
const PERMISSION_LIMIT: Duration = Duration::from_secs(10);
/// A voter that was silent for longer is not relied on for the quorum.
const MAX_SILENCE_MS: u64 = 1_500;
/// The fewest that have a quorum without one of them.
const MIN_VOTERS: usize = 3;
/// A master that changes its disk is unreachable for less than this, and a new leader has reached
/// all others by then.
const OBSTACLE_GRACE: Duration = Duration::from_secs(8);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Whether a master can leave its disk.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Readiness {
    Ready,
    /// Another master is moving or joining.
    Later,
    Blocked(String),
}

/// What becomes of the masters if a drained server is shut down.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Departure {
    Unaffected,
    /// This master is about to run on another disk.
    Moving(String),
    /// Why a master would stop, and what to do.
    Remains(String),
    /// The same, for a cause that may pass by itself.
    Blocked(String),
}

/// Finds out whether a master depends on a volume server. Only the leader can.
pub(crate) async fn departure(
    cluster: &Cluster,
    peers: &PeerClient,
    server: ServerId,
) -> Result<Departure, Problem> {
    let began = cluster.clock.boot();
    loop {
        let departure = match find(cluster, peers, server).await {
            Ok(colocation) => departure_for(cluster, colocation),
            Err(silent) => Departure::Blocked(format!(
                "master {silent} on the same machine did not say whether it shares the process or \
                 the disk: check that before you shut the server down"
            )),
        };
        cluster.log.require_leadership()?;
        if !matches!(departure, Departure::Blocked(_))
            || cluster.clock.since(began) >= OBSTACLE_GRACE
        {
            return Ok(departure);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// The error names a master that might know, but is unreachable or too old to say.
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
        let response =
            peers.fetch::<Colocations>(&master.cluster(), COLOCATIONS, REQUEST_LIMIT).await;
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

fn departure_for(cluster: &Cluster, colocation: Colocation) -> Departure {
    let masters = cluster.log.masters();
    let is_member = |address: &str| masters.iter().any(|master| master.address == address);
    let removal = |master: &str| match masters.len() {
        1 => "it is the only master, so keep the process running".to_owned(),
        _ => format!("to shut it down for good, first run `dulse cluster masters remove {master}`"),
    };
    match colocation {
        Colocation::SameProcess { master } if is_member(&master) => Departure::Remains(format!(
            "its process also runs master {master}: {}",
            removal(&master)
        )),
        Colocation::SameDisk { master, has_spare: false } if is_member(&master) => {
            Departure::Remains(format!(
                "master {master} remains on its disk, because no other disk is free to take it: keep \
                 this --dir, or add a disk and drain again; to retire a machine of --peers, run \
                 `dulse cluster masters remove {master}`"
            ))
        }
        Colocation::SameDisk { master, .. } if is_member(&master) => {
            match readiness(cluster, &master, &masters) {
                Readiness::Ready | Readiness::Later => Departure::Moving(master),
                Readiness::Blocked(why) => Departure::Blocked(format!(
                    "master {master} remains on its disk, because {why}; keep this --dir until \
                     another drain finds the master gone"
                )),
            }
        }
        _ => Departure::Unaffected,
    }
}

fn readiness(cluster: &Cluster, address: &str, masters: &[MasterReport]) -> Readiness {
    if cluster.feature_level() < FeatureLevel::CONVERGENCE {
        let why = "the upgrade is not finalized: run `dulse cluster finalize-upgrade`";
        return Readiness::Blocked(why.to_owned());
    }
    let is_taken = cluster.colocations.permission.lock().as_ref().is_some_and(|permission| {
        permission.address != address
            && cluster.clock.since(permission.renewed) < PERMISSION_LIMIT
            && masters.iter().any(|master| master.node == permission.node)
    });
    if is_taken {
        return Readiness::Later;
    }
    // The master that moves may have the last intact copy.
    if cluster.log.findings().iter().any(|finding| finding.code == "CATALOG_DAMAGED") {
        return Readiness::Blocked("a master's catalog is damaged: see `dulse status`".to_owned());
    }
    readiness_of_others(address, masters)
}

fn readiness_of_others(address: &str, masters: &[MasterReport]) -> Readiness {
    let others = || masters.iter().filter(|master| master.address != address);
    let is_heard = |master: &MasterReport| {
        master.is_this_one || master.heard_ms.is_some_and(|ms| ms <= MAX_SILENCE_MS)
    };
    if others().any(|master| master.role == MasterRole::Learner && is_heard(master)) {
        Readiness::Later
    } else if let Some(silent) = others().find(|master| !is_heard(master)) {
        Readiness::Blocked(format!("master {} is unreachable: start it", silent.address))
    } else if others().count() + 1 < MIN_VOTERS {
        Readiness::Blocked(format!("moving it needs {MIN_VOTERS} masters: add the missing ones"))
    } else {
        Readiness::Ready
    }
}

/// Lets the master at `address` stop and rejoin empty, or renews that permission. Only the leader can.
pub(crate) async fn permit_move(cluster: &Cluster, address: &str) -> Result<(), Problem> {
    let refused =
        |why| Problem::new(Code::Conflict, format!("cannot move master {address}: {why}"));
    let _alone = cluster.decisions.lock().await;
    let masters = cluster.log.masters();
    cluster.log.require_leadership()?;
    let voter = masters.iter().find(|m| m.address == address && m.role != MasterRole::Learner);
    let voter = voter.ok_or_else(|| refused("it is not a voter of this cluster"))?;
    match readiness(cluster, address, &masters) {
        Readiness::Ready => {}
        Readiness::Later => return Err(refused("another master is moving or joining")),
        Readiness::Blocked(why) => return Err(refused(&why)),
    }
    // A permission would be lost with the leader that gave it.
    if voter.is_this_one {
        cluster.log.change_masters(ChangeMasters::Transfer(None)).await?;
        return Err(refused("it has to stop leading first"));
    }
    let address = address.to_owned();
    let node = voter.node.clone();
    let renewed = cluster.clock.boot();
    *cluster.colocations.permission.lock() = Some(Permission { address, node, renewed });
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn master(address: &str, role: MasterRole, heard_ms: Option<u64>) -> MasterReport {
        let (address, node) = (address.to_owned(), address.to_owned());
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
        let is_blocked_by = |more: &[MasterReport], cause: &str| matches!(with(more), Readiness::Blocked(why) if why.contains(cause));
        assert_eq!(with(&[master("c", MasterRole::Follower, Some(50))]), Readiness::Ready);
        assert_eq!(with(&[master("c", MasterRole::Learner, Some(50))]), Readiness::Later);
        assert!(is_blocked_by(
            &[master("c", MasterRole::Follower, Some(9_000))],
            "c is unreachable"
        ));
        assert!(is_blocked_by(&[master("c", MasterRole::Learner, None)], "c is unreachable"));
        assert!(is_blocked_by(&[], "needs 3 masters"));
    }
}
