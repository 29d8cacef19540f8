//! An update of one server's roster entry, and its commit.

use std::time::Duration;

use dulse_master_raft::cluster_state::{desired::DesiredChange, roster::RosterEntry};
use dulse_shared::{
    id::ServerId,
    wire::{Code, Problem},
};
use tokio::time::timeout;

use crate::{
    cluster::{Cluster, volume_ids},
    topology::{RefusedCopy, Topology},
};

/// The longest that a heartbeat waits for a running server's new token to be committed. A slow Raft
/// log must not make the server seem dead.
const TOKEN_WAIT: Duration = Duration::from_millis(300);

/// An update of one server's roster entry, which the leader has yet to commit.
pub struct Enrollment {
    pub(crate) server: ServerId,
    pub(crate) entry: RosterEntry,
    /// The roster generation of the entry that is replaced. `None` for a new server.
    pub(crate) replaces: Option<u64>,
    pub(crate) is_new_run: bool,
}

impl Enrollment {
    /// Builds the roster update that accepts `copy` as the server's directory. Its roster
    /// generation is above that of every other copy, so that those are outdated from then on.
    pub fn of_copy(topology: &Topology, copy: &RefusedCopy) -> Self {
        let server = copy.server;
        let known = topology.roster().entry(server);
        let copies = topology.copies.iter().filter(|other| other.server == server);
        let generations = copies.map(|other| other.claim.generation);
        let generation = generations.chain(known.and_then(|known| known.rival_generation)).max();
        let entry = RosterEntry { generation: generation.unwrap_or(0), ..copy.entry.clone() };
        Self { server, entry, replaces: known.map(|known| known.generation), is_new_run: true }
    }

    /// Commits the roster update, on the leader. Fails unless the server's run is in the roster
    /// afterwards, because only then may it get an epoch or a lease.
    pub async fn commit(self, cluster: &Cluster) -> Result<(), Problem> {
        let Self { server, entry, replaces, is_new_run } = self;
        let run = entry.run;
        let change = DesiredChange::EnrollServer { server, entry, replaces };
        if is_new_run {
            // Record the database's identity first, so that any copy of the masters' state that
            // lists a server is recognizable as a copy.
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
