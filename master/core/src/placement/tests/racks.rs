//! From feature level 7, a placement's digits are the least separation.

use dulse_master_raft::cluster_state::Move;
use dulse_shared::wire::VolumeConfig;

use super::*;
use crate::{
    testing::{plain_layout, report_of, volume},
    volume_layout::LayoutKey,
};

/// A cluster with one volume. Its servers are numbered from 1.
struct Scene {
    state: ClusterState,
    topology: Topology,
    placement: ReplicaPlacement,
}

impl Scene {
    /// Each word of `servers` is a server's data center, rack and machine, with one letter for each.
    fn new(placement: &str, servers: &str, members: &[u128]) -> Self {
        let placement = placement.parse().unwrap();
        let mut state = ClusterState::default();
        let LayoutKey { collection, ttl, disk, .. } = plain_layout();
        let members = vec![members.iter().map(|n| (server(*n), Incarnation(1))).collect()];
        state.apply(&Command::CreateVolumes { collection, placement, ttl, disk, members });
        let mut topology = Topology::default();
        for (n, site) in (1..).zip(servers.split(' ')) {
            let held = state.configs().filter(|config| config.has_member(server(n)));
            let beat = Heartbeat {
                data_center: site[..1].to_owned(),
                rack: site[1..2].to_owned(),
                url: format!("{}:{n}", &site[2..]),
                ..heartbeat(n, held.map(report_of).collect())
            };
            topology.receive(beat, BootTime::default()).unwrap();
        }
        Self { state, topology, placement }
    }

    fn without(mut self, n: u128) -> Self {
        self.topology.declare_dead(server(n), Incarnation(1));
        self
    }

    fn after(mut self, command: &Command) -> Self {
        self.state.apply(command);
        self
    }

    /// Every set of servers that a new volume gets.
    fn new_volumes(&self) -> Result<Vec<Vec<u128>>, String> {
        let capacities = capacities(&self.topology, &self.state, &DiskType::default()).unwrap();
        let mut sets = BTreeSet::new();
        for seed in 0..40 {
            let mut rng = SmallRng::seed_from_u64(seed);
            let anywhere = LocationFilter::default();
            let placed = place_volumes(self.placement, &anywhere, capacities.clone(), 1, &mut rng);
            let members = placed.map_err(|error| error.to_string())?.remove(0);
            sets.insert(members.iter().map(|(id, _)| id.as_u128()).collect::<BTreeSet<_>>());
        }
        Ok(sets.into_iter().map(Vec::from_iter).collect())
    }

    fn config(&self) -> &VolumeConfig {
        self.state.volume(volume(1)).unwrap()
    }

    fn target_of(&self, moved: Option<&Move>) -> Option<u128> {
        let mut finder = TargetFinder::new(&self.state, &self.topology, std::iter::empty());
        match finder.find(self.config(), moved, |_| false) {
            ReplicaTarget::On(server) => Some(server.as_u128()),
            _ => None,
        }
    }

    fn target(&self) -> Option<u128> {
        self.target_of(None)
    }

    fn may_move(&self, from: u128, to: u128) -> bool {
        self.target_of(Some(&Move { from: server(from), to: server(to) })).is_some()
    }
}

#[test]
fn a_rack_without_a_further_server_uses_another() {
    let scene = Scene::new("001", "da1 db2 dc3", &[1, 2]);
    assert_eq!(scene.new_volumes().unwrap(), [[1, 2], [1, 3], [2, 3]]);
    assert_eq!(Scene::new("002", "da1 da2 db3", &[1]).new_volumes().unwrap(), [[1, 2, 3]]);
    assert_eq!(Scene::new("101", "da1 db2 ea3", &[1]).new_volumes().unwrap(), [[1, 2, 3]]);
}

#[test]
fn the_exact_placement_comes_first_unless_it_shares_a_machine() {
    assert_eq!(Scene::new("001", "da1 da2 db3", &[1]).new_volumes().unwrap(), [[1, 2]]);
    assert_eq!(Scene::new("001", "da1 da1 db1", &[1]).new_volumes().unwrap(), [[1, 2]]);
    assert_eq!(Scene::new("001", "da1 da1 db2", &[1]).new_volumes().unwrap(), [[1, 3], [2, 3]]);
    assert_eq!(Scene::new("002", "da1 db2 da3 dc4", &[1]).without(4).target(), Some(3));
    assert_eq!(Scene::new("001", "da1 db2 da1", &[1]).target(), Some(2));
}

#[test]
fn an_outage_spreads_no_volume_over_racks() {
    let scene = || Scene::new("001", "da1 da2 db3 db4", &[1, 2]).without(2).without(4);
    assert!(scene().new_volumes().is_err());
    assert_eq!(scene().target(), None);
    let forgotten =
        scene().after(&Command::ForgetServer { server: server(2), run: Incarnation(1) });
    assert_eq!(forgotten.new_volumes().unwrap(), [[1, 3]]);
    assert_eq!(forgotten.target(), Some(3));
    assert_eq!(Scene::new("001", "da1 da2 db3", &[1, 2]).without(2).target(), None);
}

#[test]
fn no_extra_data_center_is_used_and_the_refusal_names_what_would_work() {
    for (placement, servers, works) in
        [("001", "da1 ea2", "100"), ("002", "da1 db2 ea3", "101"), ("002", "da1 ea2 fa3", "200")]
    {
        let refusal = Scene::new(placement, servers, &[1]).new_volumes().unwrap_err();
        assert!(refusal.contains(&format!("request replication={works} ")), "{refusal}");
        assert!(Scene::new(works, servers, &[1]).new_volumes().is_ok());
    }
    assert_eq!(Scene::new("001", "da1 ea2", &[1]).target(), None);
}

#[test]
fn repairs_drains_and_raises_use_other_racks() {
    let scene = |members| Scene::new("001", "da1 db2 dc3", members);
    assert_eq!(scene(&[1, 2]).target(), None, "no replica is missing");
    assert_eq!(scene(&[1, 2]).without(2).target(), Some(3));
    let drain = Command::DrainServer { server: server(1), is_leaving: true };
    assert_eq!(scene(&[1, 2]).after(&drain).target(), Some(3));
    let single = Scene::new("000", "da1 db2 dc3", &[1]);
    let mut finder = TargetFinder::new(&single.state, &single.topology, std::iter::empty());
    assert!(finder.reserve_for(single.config(), "002".parse().unwrap(), 1));
    assert!(!finder.reserve_for(single.config(), "100".parse().unwrap(), 1));
}

#[test]
fn replicas_that_are_too_far_apart_or_too_close_are_still_repaired() {
    let too_far = Scene::new("002", "da1 db2 dc3 da4 da5 ea6", &[1, 2, 3]).without(3).without(5);
    assert_eq!(too_far.target(), Some(4));
    let too_close = Scene::new("020", "da1 da2 db3 da4 dc5", &[1, 2, 3]).without(3);
    assert_eq!(too_close.target(), Some(5));
}

#[test]
fn a_move_may_fill_a_lone_server_and_brings_no_replicas_closer() {
    let scene = Scene::new("001", "da1 da2 db3 dc4 dc5 ea6", &[1, 2]);
    assert_eq!([3, 4, 6].map(|to| scene.may_move(1, to)), [true, false, false]);
    assert!(!Scene::new("001", "da1 db2 da1", &[1, 2]).may_move(2, 3));
    assert!(!Scene::new("011", "da1 da2 db3 da4", &[1, 2, 3]).may_move(3, 4));
}

#[test]
fn the_capacity_counts_the_racks_that_a_placement_may_span() {
    let volumes = |servers| {
        let Scene { state, topology, placement } = Scene::new("001", servers, &[9]);
        UsableCapacity::of(&state, &topology, placement, &DiskType::default(), 1).volumes
    };
    assert_eq!(volumes("da1 db2 dc3"), 12);
    assert_eq!(volumes("da1 da2 db3"), 12);
    assert_eq!(volumes("da1 da2 eb3"), 8);
}

#[test]
fn a_placement_that_spans_racks_is_found_exactly_when_one_exists() {
    let mut spanning = 0;
    for seed in 0..3000 {
        let mut rng = SmallRng::seed_from_u64(seed);
        let capacities = drawn_capacities(&mut rng);
        let placement = drawn_placement(&mut rng);
        let is_right = |members: &Vec<&ServerCapacity>| is_allowed(placement, members);
        let exists = every_choice(&capacities, placement.copies()).iter().any(is_right);
        let anywhere = LocationFilter::default();
        let placed = place_volumes(placement, &anywhere, capacities.clone(), 1, &mut rng);
        assert_eq!(placed.is_ok(), exists, "seed {seed}");
        assert_eq!(can_place(placement, &capacities), exists, "seed {seed}");
        for members in placed.iter().flatten() {
            let of = |(id, _): &(ServerId, _)| capacities.iter().find(|it| it.server == *id);
            let members: Vec<&ServerCapacity> = members.iter().filter_map(of).collect();
            assert!(is_right(&members), "seed {seed}");
            spanning += usize::from(!keeps_rules(placement, &members));
        }
    }
    assert!(spanning > 50, "{spanning}");
}
