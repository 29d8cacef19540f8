//! The loop that commits what [`ConvergencePlanner`] decides. Repair and erasure coding then copy the data.

use std::{sync::Arc, time::Duration};

use dulse_master_raft::{
    cluster_state::{Command, desired::DesiredChange},
    raft::ProposeError,
};
use dulse_shared::net::peer::PeerClient;

use super::{
    defaults::{is_due, record_default},
    planner::{ConvergencePlanner, Step},
    served::served_layouts,
    space::Movable,
};
use crate::cluster::{Cluster, revision::RoundGate};

const PAUSE: Duration = Duration::from_millis(500);
/// The number of rounds between comparisons of the masters' default replication flags, once a
/// default is recorded.
const ROUNDS_PER_COMPARISON: u32 = 10;

pub(crate) async fn run(cluster: Arc<Cluster>, peers: PeerClient) {
    let mut planner = ConvergencePlanner::default();
    let mut gate = RoundGate::default();
    for round in (0..ROUNDS_PER_COMPARISON).cycle() {
        if round == 0 || is_due(&cluster, cluster.convergence.settings().default_replication) {
            record_default(&cluster, &peers).await;
        }
        let now = cluster.clock.boot();
        let served = if cluster.log.leads() { served_layouts(&cluster) } else { Vec::new() };
        if gate.admits(cluster.revision(), (served, cluster.coding.survey_number()), now)
            && let Some(step) = planner.plan(&cluster)
            && let Err(error) = commit(&cluster, step).await
        {
            tracing::warn!("cannot begin to copy a volume, will retry: {error}");
            planner = ConvergencePlanner::default();
            gate.open();
        }
        if planner.is_moving(now) {
            gate.open();
        }
        tokio::time::sleep(cluster.clock.until_tick(PAUSE)).await;
    }
}

async fn commit(cluster: &Cluster, step: Step) -> Result<(), ProposeError> {
    match step {
        Step::Raise(volume) => {
            tracing::info!("raising the replication of volume {volume} to the default");
            cluster.log.propose_desired(DesiredChange::RaiseReplication { volume }).await?;
        }
        Step::Move(item, moved) => {
            let (from, to) = cluster
                .read(|_, topology| (topology.name_of(moved.from), topology.name_of(moved.to)));
            tracing::info!(
                "moving data of volume {} from {from} to {to}, to free capacity, separate its replicas or \
                 replace an unreadable one",
                item.volume()
            );
            match item {
                Movable::Shard(shard) => cluster.coding.move_shard(shard, moved.to),
                Movable::Replica(id) => {
                    cluster
                        .log
                        .propose(Command::MoveCopies { volumes: vec![(id, Some(moved))] })
                        .await?;
                }
            }
        }
    }
    cluster.refresh();
    Ok(())
}
