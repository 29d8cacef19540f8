//! The data for the graphs: the traffic of all volume servers, plus the uploads that never reached
//! one.

use std::collections::HashMap;

use dulse_shared::{history::Look, id::ServerId, traffic::Traffic};

use crate::{cluster::Cluster, health::Assessor, topology::Topology};

/// Adds up the traffic counters in the volume servers' heartbeats.
#[derive(Default)]
pub(crate) struct ClusterTraffic {
    seen: HashMap<ServerId, Traffic>,
    total: Traffic,
    /// The number of assignments that this master had refused at the last sample.
    refused_here: u64,
    /// The leader's term and its number of refused assignments at the last sample. `None` unless
    /// this master is a follower.
    refused_by_leader: Option<(u64, u64)>,
}

impl ClusterTraffic {
    /// Takes a sample of the cluster's total traffic and disk usage.
    pub(crate) fn look(&mut self, cluster: &Cluster, assessor: &Assessor) -> Look {
        self.add_refusals(cluster, assessor);
        let free_bytes = cluster.layouts().capacity.free_disk_bytes;
        cluster.read(|_, topology| {
            let reports = topology.alive().flat_map(|server| server.volumes.values());
            let shard_bytes: u64 = cluster.coding.survey().shard_bytes.values().sum();
            let used_bytes = shard_bytes + reports.map(|report| report.size_bytes).sum::<u64>();
            Look { traffic: self.add_up(topology), used_bytes, free_bytes }
        })
    }

    /// Counts the assignments refused since the last sample as failed writes.
    fn add_refusals(&mut self, cluster: &Cluster, assessor: &Assessor) {
        let here = cluster.convergence.refused_assigns();
        let mut refused = here - std::mem::replace(&mut self.refused_here, here);
        let leadership = cluster.log.leadership();
        let relayed = assessor
            .last_relayed()
            .filter(|relayed| relayed.is_from_leader && !leadership.is_leader);
        let by_leader = relayed.map(|relayed| (leadership.term, relayed.refused_assigns));
        if let (Some((then, before)), Some((now, after))) = (self.refused_by_leader, by_leader)
            && then == now
        {
            refused += after.saturating_sub(before);
        }
        self.refused_by_leader = by_leader;
        self.total.writes.count += refused;
        self.total.writes.errors += refused;
    }

    fn add_up(&mut self, topology: &Topology) -> Traffic {
        for server in topology.servers().filter(|server| server.seq > 0) {
            // Traffic from before this master first saw the server is not new.
            if let Some(before) = self.seen.insert(server.id, server.traffic) {
                self.total = self.total.and(&server.traffic.since(&before));
            }
        }
        self.seen.retain(|id, _| topology.server(*id).is_some());
        self.total
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use dulse_shared::{clock::BootTime, traffic::TrafficCounter, wire::Heartbeat};

    use super::*;
    use crate::testing::heartbeat;

    #[test]
    fn traffic_adds_only_increases_and_a_restarted_server_counts_from_zero() {
        let mut topology = Topology::default();
        let mut traffic = ClusterTraffic::default();
        let mut reads_after = |seq, server, count| {
            let counter = TrafficCounter::default();
            (0..count).for_each(|_| counter.note(true, false, 1, Duration::ZERO));
            let beat = Heartbeat { seq, traffic: counter.total(), ..heartbeat(server, Vec::new()) };
            topology.receive(beat, BootTime::default()).unwrap();
            traffic.add_up(&topology).reads.count
        };
        assert_eq!(reads_after(1, 1, 1_000), 0, "before this master heard of it");
        assert_eq!(reads_after(2, 1, 1_003), 3);
        assert_eq!(reads_after(1, 2, 50), 3);
        assert_eq!(reads_after(2, 2, 52), 5);
        assert_eq!(reads_after(3, 1, 4), 9);
    }
}
