//! Raises the volumes' marks to the commit positions that heartbeats report. An idle cluster commits nothing.

use std::{sync::Arc, time::Duration};

use dulse_master_raft::{cluster_state::marks::MarkChange, raft::ProposeError};
use dulse_shared::{net::tasks::Tasks, wire::marks::CommitReport};
use tokio::time::timeout;

use crate::cluster::Cluster;

const INTERVAL: Duration = Duration::from_secs(2);
/// The maximum number of marks raised in one round, which bounds the growth of the Raft log. If
/// 100,000 volumes are all busy, their marks lag by 25 seconds.
const MAX_PER_ROUND: usize = 8_192;
/// The largest number of marks that always fits in one Raft command.
const MAX_PER_COMMAND: usize = 2_048;
/// The longest that a server's shutdown waits for its marks to be committed.
const STOP_WAIT: Duration = Duration::from_millis(500);

pub(crate) async fn run(cluster: Arc<Cluster>, tasks: Tasks) {
    while tasks.pause(cluster.clock.until_tick(INTERVAL)).await {
        tokio::select! {
            () = raise_due(&cluster) => {}
            () = tasks.stopped() => {}
        }
    }
    raise_before_stop(&cluster).await;
}

/// Raises the pending marks at once, within a time limit. A stopped server's files may be replaced
/// immediately, so its last writes cannot wait for the next round.
pub(super) async fn raise_before_stop(cluster: &Cluster) {
    drop(timeout(STOP_WAIT, raise_due(cluster)).await);
}

async fn raise_due(cluster: &Cluster) {
    let mut due = cluster.log.read_marks(|state, marks| cluster.commits.due(state, marks));
    due.truncate(MAX_PER_ROUND);
    if cluster.log.leads()
        && let Err(error) = raise(cluster, &due).await
    {
        tracing::warn!("cannot record how far the volumes are written, will retry: {error}");
    }
}

pub(super) async fn raise(cluster: &Cluster, commits: &[CommitReport]) -> Result<(), ProposeError> {
    for commits in commits.chunks(MAX_PER_COMMAND) {
        cluster.log.propose_desired(MarkChange::Raise(commits.to_vec()).into()).await?;
        cluster.commits.note_raised(commits, cluster.clock.boot());
    }
    Ok(())
}
