//! The view of the cluster from which work is planned.

use dulse_master_raft::cluster_state::ClusterState;

use crate::topology::Topology;

/// A consistent view of the replicated state and the topology.
#[derive(Clone, Copy)]
pub struct ClusterView<'a> {
    pub state: &'a ClusterState,
    pub topology: &'a Topology,
}
