//! Keeps new files out of *second choices*: volumes that are being moved or vacuumed, that uploads
//! in progress will fill, or whose replicas are too close together or waste space.
//!
//! An assignment prefers any other volume. If there is none it creates one, provided that the new
//! volume would be no second choice itself. Otherwise it takes a second choice, and is never
//! refused for that reason.

use dulse_shared::id::ServerId;

use super::{newcomers::OncePerRebuild, request::AssignRequest};
use crate::{
    cluster::Cluster,
    control::growth::Provisioner,
    placement::LocationFilter,
    plan::new_volumes::GrowthRequest,
    volume_layout::{LayoutKey, PickConstraints, Turn},
};

/// The volumes that a pick leaves out.
#[derive(Clone, Copy)]
pub(super) struct Spared<'a> {
    /// The servers on which the volume must have no replica.
    pub(super) servers: &'a [ServerId],
    /// Whether second choices are left out, unless the layout has nothing else. For a small upload,
    /// so are the volumes that are reserved for large ones.
    pub(super) second_choices: bool,
}

impl<'a> Spared<'a> {
    pub(super) const fn of(servers: &'a [ServerId]) -> Self {
        Self { servers, second_choices: true }
    }
}

/// Finds the layouts that need a volume in place of their second choices.
#[derive(Default)]
pub(super) struct Substitutes(OncePerRebuild<(LayoutKey, LocationFilter)>);

impl Substitutes {
    /// Whether the request finds only second choices, and a better volume can be created.
    pub(super) fn is_due(
        &self,
        cluster: &Cluster,
        provisioner: &Provisioner,
        AssignRequest { key, location, .. }: &AssignRequest,
    ) -> bool {
        let layouts = cluster.layouts();
        let Some(layout) = layouts.layouts.get(key).filter(|it| it.second_choices > 0) else {
            return false;
        };
        if !self.0.is_first(&layouts, &(key.clone(), location.clone())) {
            return false;
        }
        let wanted =
            PickConstraints { avoid: &[], location, turn: Turn(0), expected_bytes: &|_| 0 };
        let is_better = |id| !layouts.is_second_choice(id);
        // A location without writable volumes grows anyway.
        if layout.writable.counts(location).volumes == 0
            || layout.writable.pick_if(&wanted, &is_better, &mut rand::rng()).is_some()
        {
            return false;
        }
        let growth = GrowthRequest { key, location, failing: &provisioner.failing_servers() };
        cluster.read(|state, topology| growth.can_improve(state, topology, &mut rand::rng()))
    }
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeSet, sync::Arc};

    use dulse_master_raft::cluster_state::{Command, Move};
    use dulse_shared::{
        clock::Clock,
        net::{heartbeat::ServerFacts, peer::PeerClient, tasks::Tasks},
        wire::{Heartbeat, Incarnation},
    };

    use super::*;
    use crate::{
        assign::Assigner,
        testing::{InMemoryLog, LIMIT, dir, heartbeat, plain_layout, report_of, server, volume},
    };

    struct Rig {
        log: Arc<InMemoryLog>,
        cluster: Arc<Cluster>,
        provisioner: Arc<Provisioner>,
        request: AssignRequest,
    }

    impl Rig {
        /// Volumes with replication 010 on servers in `racks`, each with `free_slots`.
        fn new(racks: &[&str], volumes: &[[u128; 2]], free_slots: u32) -> Self {
            let log = Arc::new(InMemoryLog::founded(true));
            let key = LayoutKey { placement: "010".parse().unwrap(), ..plain_layout() };
            let LayoutKey { collection, placement, ttl, disk } = key.clone();
            let members = volumes.iter().map(|on| on.map(|n| (server(n), Incarnation(1))).into());
            let members = members.collect();
            log.apply(&Command::CreateVolumes { collection, placement, ttl, disk, members });
            let cluster = Arc::new(Cluster::new(log.clone(), Some(LIMIT), Clock::manual(1)));
            for (n, rack) in (1..).zip(racks) {
                let reports: Vec<_> = cluster.log.read(|state| {
                    state.configs().filter(|it| it.has_member(server(n))).map(report_of).collect()
                });
                let used = u32::try_from(reports.len()).unwrap();
                let dirs = vec![dir(used + free_slots, used)];
                let beat = Heartbeat { rack: (*rack).to_owned(), dirs, ..heartbeat(n, reports) };
                cluster.update_topology(|topology, now| {
                    ((), topology.receive(beat, now).unwrap().change)
                });
            }
            let provisioner =
                Provisioner::new(cluster.clone(), PeerClient::new(None), Tasks::new());
            let request = AssignRequest {
                count: 1,
                skipped_keys: 0,
                key,
                follows_default: false,
                location: LocationFilter::default(),
                data_bytes: 0,
                volumes_to_grow: None,
                local_server: None,
            };
            Self { log, cluster, provisioner: Arc::new(provisioner), request }
        }

        fn commit(&self, command: &Command) {
            self.log.apply(command);
            self.cluster.refresh();
            self.cluster.rebuild_if_stale();
        }

        /// The volumes that get fids, while those in `avoid` refuse writes.
        async fn assigned(&self, avoid: &[u32]) -> Vec<u32> {
            self.cluster.rebuild_if_stale();
            let assigner = Assigner::new(self.cluster.clone(), self.provisioner.clone());
            let avoid: Vec<_> = avoid.iter().map(|n| volume(*n)).collect();
            let mut volumes = BTreeSet::new();
            for _ in 0..64 {
                let assignment = assigner.assign(&self.request, &avoid).await.unwrap();
                volumes.insert(assignment.fid.volume.as_u32());
            }
            volumes.into_iter().collect()
        }

        fn wants_volume(&self) -> bool {
            self.cluster.rebuild_if_stale();
            Substitutes::default().is_due(&self.cluster, &self.provisioner, &self.request)
        }
    }

    fn drain(n: u128) -> Command {
        Command::DrainServer { server: server(n), is_leaving: true }
    }

    #[tokio::test]
    async fn replicas_in_one_rack_get_files_only_if_no_other_volume_can() {
        let rig = Rig::new(&["a", "a", "b"], &[[1, 2], [3, 1]], 0);
        assert_eq!(rig.assigned(&[]).await, [2]);
        assert_eq!(rig.assigned(&[2]).await, [1]);
    }

    #[tokio::test]
    async fn a_moving_volume_gets_files_only_if_all_are_moving() {
        let rig = Rig::new(&["a", "b", "c"], &[[1, 2], [3, 2]], 0);
        let moved = Move { from: server(1), to: server(3) };
        rig.commit(&Command::MoveCopies { volumes: vec![(volume(1), Some(moved))] });
        assert_eq!(rig.assigned(&[]).await, [2]);
        rig.commit(&drain(2));
        assert_eq!(rig.assigned(&[]).await, [1, 2]);
    }

    #[tokio::test]
    async fn a_volume_gets_no_files_while_any_of_its_replicas_is_vacuumed() {
        let rig = Rig::new(&["a", "b", "c"], &[[1, 2], [3, 2]], 0);
        let vacuum = |vacuumed| {
            let facts = ServerFacts { vacuumed, ..ServerFacts::default() };
            rig.cluster.update_topology(|it, _| ((), it.note_replicas(server(2), &facts)));
        };
        vacuum(vec![volume(1)]);
        assert_eq!(rig.assigned(&[]).await, [2]);
        assert_eq!(rig.assigned(&[2]).await, [1]);
        vacuum(Vec::new());
        assert_eq!(rig.assigned(&[]).await, [1, 2]);
    }

    #[tokio::test]
    async fn a_volume_is_created_only_if_it_would_be_the_first_better_one() {
        let rig = |racks, volumes| Rig::new(racks, volumes, 4);
        assert!(rig(&["a", "a", "b"], &[[1, 2]]).wants_volume());
        assert!(!rig(&["a", "a", "b"], &[[1, 2], [1, 3]]).wants_volume());
        assert!(!rig(&["a", "a", "a"], &[[1, 2]]).wants_volume());

        let drained = rig(&["a", "b", "c"], &[[1, 2]]);
        assert!(!drained.wants_volume());
        drained.commit(&drain(1));
        assert!(drained.wants_volume());
        drained.commit(&drain(3));
        assert!(!drained.wants_volume());
    }
}
