//! Decides which volumes are deleted because all their needles have expired, or because they stayed
//! empty.
//!
//! A volume server decides that a volume has expired, and durably rejects its writes from then on.
//! It does so only while its clock agrees with the masters', so they need not check the time again.
//! The volume is deleted once every member reports it as expired. For one that was never written,
//! the primary's report suffices.

use dulse_master_raft::cluster_state::{ClusterState, Deletion, marks::Marks};
use dulse_shared::wire::{Condition, Epoch, VolumeConfig, VolumeReport};

use crate::{
    placement::has_left,
    topology::{Topology, replicas::has_other_replicas},
};

/// The maximum number of volume deletions in one command. The rest follow in the next round.
const MAX_AT_ONCE: usize = 256;

/// Returns the volumes to delete now, because all their needles have expired or they stayed empty.
pub(crate) fn plan_deletions(
    state: &ClusterState,
    topology: &Topology,
    marks: &Marks,
) -> Vec<Deletion> {
    let is_one_away =
        || topology.servers().any(|it| !it.is_alive && !has_left(state, topology, it));
    let is_due = |config: &&VolumeConfig| {
        let mut reports = config.members.iter().map(|member| {
            let (_, report) = topology.live_report(member.server, config.id)?;
            has_expired(config, report).then_some(report)
        });
        match reports.next().flatten() {
            None => false,
            // Another history of the volume may have needles that have not expired.
            Some(_) if has_other_replicas(topology, config) => false,
            Some(_) if marks.of(config.id).reset > Epoch(1) && is_one_away() => false,
            Some(first) if first.was_never_written() => true,
            Some(_) => !config.ttl.is_none() && reports.all(|report| report.is_some()),
        }
    };
    let due = state.configs().filter(is_due).take(MAX_AT_ONCE);
    due.map(|config| Deletion { id: config.id, epoch: config.epoch }).collect()
}

/// Whether a member reports the volume as expired, under its current epoch and TTL.
fn has_expired(config: &VolumeConfig, report: &VolumeReport) -> bool {
    report.condition == Condition::Expired
        && report.epoch == config.epoch
        && report.ttl == config.ttl
}

#[cfg(test)]
mod tests {
    use std::{sync::Arc, time::Duration};

    use dulse_master_raft::cluster_state::Command;
    use dulse_shared::{
        clock::BootTime,
        id::{Collection, Ttl},
        wire::{DiskType, Epoch, Incarnation},
    };

    use super::*;
    use crate::testing::{heartbeat, report, server, volume};

    /// Volume 1 with the ttl of an hour on servers 1 and 2.
    fn two_replicas() -> ClusterState {
        let mut state = ClusterState::default();
        state.apply(&Command::CreateVolumes {
            collection: Collection::default(),
            placement: "001".parse().unwrap(),
            ttl: "1h".parse().unwrap(),
            disk: DiskType::default(),
            members: vec![vec![(server(1), Incarnation(1)), (server(2), Incarnation(1))]],
        });
        state
    }

    fn expired() -> VolumeReport {
        VolumeReport {
            ttl: "1h".parse().unwrap(),
            condition: Condition::Expired,
            live_needles: 1,
            ..report(1)
        }
    }

    fn topology(reports: &[VolumeReport]) -> Topology {
        let mut topology = Topology::default();
        for (report, n) in reports.iter().zip(1..) {
            let heartbeat = heartbeat(n, vec![report.clone()]);
            topology.receive(heartbeat, BootTime::default()).unwrap();
        }
        topology
    }

    fn is_planned(state: &ClusterState, second: VolumeReport) -> bool {
        !plan_deletions(state, &topology(&[expired(), second])).is_empty()
    }

    fn plan_deletions(state: &ClusterState, topology: &Topology) -> Vec<Deletion> {
        super::plan_deletions(state, topology, &Marks::default())
    }

    #[test]
    fn a_volume_is_deleted_when_every_member_says_that_it_has_expired() {
        let state = two_replicas();
        let planned = plan_deletions(&state, &topology(&[expired(), expired()]));
        assert_eq!(planned, [Deletion { id: volume(1), epoch: Epoch(1) }]);
        for condition in [Condition::Writable, Condition::Failed, Condition::Damaged] {
            assert!(!is_planned(&state, VolumeReport { condition, ..expired() }), "{condition:?}");
        }
        assert!(!is_planned(&state, VolumeReport { epoch: Epoch(2), ..expired() }));
        assert!(!is_planned(&state, VolumeReport { ttl: Ttl::NONE, ..expired() }));
        assert!(plan_deletions(&state, &topology(&[expired()])).is_empty(), "one is away");
        let mut silent = topology(&[expired(), expired()]);
        silent.expire(BootTime::default().plus(Duration::from_secs(60)));
        assert!(plan_deletions(&state, &silent).is_empty(), "both are silent");
    }

    #[test]
    fn a_volume_without_members_is_not_deleted() {
        let mut state = two_replicas();
        for config in state.volumes.values_mut() {
            Arc::make_mut(config).members.clear();
        }
        assert!(plan_deletions(&state, &topology(&[])).is_empty());
    }

    #[test]
    fn a_volume_without_a_ttl_is_deleted_only_if_it_was_never_written() {
        let mut state = two_replicas();
        for config in state.volumes.values_mut() {
            Arc::make_mut(config).ttl = Ttl::NONE;
        }
        let report = VolumeReport { ttl: Ttl::NONE, ..expired() };
        assert!(plan_deletions(&state, &topology(&[report.clone(), report.clone()])).is_empty());
        // The first one orders the writes, and there never was one.
        let unused = VolumeReport { live_needles: 0, ..report };
        let used = VolumeReport { condition: Condition::Writable, ..unused.clone() };
        assert_eq!(plan_deletions(&state, &topology(&[unused.clone(), used.clone()])).len(), 1);
        assert!(plan_deletions(&state, &topology(&[used, unused])).is_empty());
    }
}
