//! The methods that a process with several disks needs for its masters, which start and fail while
//! the process keeps running.

use std::collections::{BTreeMap, BTreeSet};

use crate::commands::colocation::{MOVE_MASTER, REQUEST_LIMIT};
use axum::Router;
use dulse_master_core::cluster::{boards::Colocation, forward::forwarding_error};
use dulse_shared::{
    id::ServerId,
    net::address::ServerAddress,
    wire::{Code, MasterReport, MasterRole, Problem},
};

use super::Master;

impl Master {
    /// The routes of the public port, for a process that also serves them on another port.
    pub fn public_routes(&self) -> &Router {
        &self.public_routes
    }

    /// The routes of the cluster port, without Raft's own, for a process that also serves them on
    /// another port.
    pub fn cluster_routes(&self) -> &Router {
        &self.cluster_routes
    }

    /// Whether this master leads the cluster.
    pub fn is_leader(&self) -> bool {
        self.raft.status.is_elected()
    }

    /// Whether this master is ready and has a vote.
    pub fn is_voter(&self) -> bool {
        let votes =
            |master: &MasterReport| master.is_this_one && master.role != MasterRole::Learner;
        self.is_ready() && self.raft.status.masters().iter().any(votes)
    }

    /// Whether this master's disk has stopped making progress.
    pub fn has_stalled_disk(&self) -> bool {
        self.raft.disk_progress().is_stalled()
    }

    /// Why this master's disk has failed, if it has.
    pub fn disk_failure(&self) -> Option<String> {
        self.raft.disk_failure()
    }

    /// Transfers leadership if this master leads. Unlike `leave`, this waits for nothing else.
    pub async fn hand_over(&self) {
        self.raft.leave().await;
    }

    /// Sets which volume servers of this process share a disk or the process with a master. A drain
    /// consults this.
    pub fn report_colocations(&self, colocations: BTreeMap<ServerId, Colocation>) {
        *self.http.cluster.colocations.own.lock() = colocations;
    }

    /// The volume servers that are drained, or being drained.
    pub fn drained_servers(&self) -> BTreeSet<ServerId> {
        self.raft.applied.read(|state| state.leaving.clone())
    }

    /// Asks the leader whether `master` may stop and rejoin from an empty directory. Repeat the
    /// request every second until it has rejoined. A master that has just started empty finds the
    /// leader among `peers`.
    pub async fn request_move(
        &self,
        master: &ServerAddress,
        peers: &[ServerAddress],
    ) -> Result<(), Problem> {
        let leader = self.raft.status.leadership().leader;
        let master = master.to_string();
        let mut response = Err(self.http.cluster.log.not_leading(None));
        for peer in leader.iter().chain(peers) {
            let address = peer.cluster();
            let asked = self.http.peers.post(&address, MOVE_MASTER, &master, REQUEST_LIMIT).await;
            response = asked.map_err(|error| forwarding_error(peer, error));
            if !matches!(&response, Err(problem) if problem.code == Code::NoLeader) {
                break;
            }
        }
        response
    }
}
