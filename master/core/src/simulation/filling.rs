//! Fills clusters whose disks differ up to eightfold, and compares what they store with what the
//! status promised.
//!
//! An upload takes the steps of `assign`, with the same decisions. Servers create a volume at once,
//! and report after every few uploads.

use std::collections::{BTreeMap, HashSet};

use dulse_master_raft::{
    cluster_log::ClusterLog,
    cluster_state::{ClusterState, Command},
};
use dulse_shared::{
    clock::BootTime,
    id::VolumeId,
    wire::{Condition, DirReport, Heartbeat, VolumeReport},
};
use rand::{RngExt, SeedableRng, rngs::SmallRng};

use super::runs::from_environment;
use crate::{
    placement::{LocationFilter, MIN_VOLUME_SPACE_BYTES, UsableCapacity},
    plan::{
        growth::{GrowthUrgency, idle_server, need_of, volumes_to_grow},
        new_volumes::GrowthRequest,
    },
    testing::{InMemoryLog, dir, heartbeat, plain_layout, report_of, server},
    topology::Topology,
    volume_layout::{LayoutKey, Layouts, PickConstraints, Turn},
};

const UPLOAD_BYTES: u64 = 1 << 30;
/// The size of the smallest disk.
const DISK_BYTES: u64 = 100 * UPLOAD_BYTES;
const UPLOADS_PER_HEARTBEAT: u64 = 2;
const PLACEMENTS: [&str; 11] =
    ["000", "001", "002", "010", "020", "100", "200", "011", "101", "110", "111"];

struct Server {
    data_center: usize,
    rack: usize,
    total_bytes: u64,
    free_bytes: u64,
    volumes: BTreeMap<VolumeId, VolumeReport>,
}

struct Fleet {
    state: ClusterState,
    log: InMemoryLog,
    topology: Topology,
    layouts: Layouts,
    key: LayoutKey,
    limit_bytes: u64,
    servers: Vec<Server>,
    heartbeats: u64,
    rng: SmallRng,
}

impl Fleet {
    fn new(placement: &str, seed: u64) -> Self {
        let mut rng = SmallRng::seed_from_u64(seed);
        Self {
            state: ClusterState::default(),
            log: InMemoryLog::founded(true),
            topology: Topology::default(),
            layouts: Layouts::default(),
            key: LayoutKey { placement: placement.parse().unwrap(), ..plain_layout() },
            // The last is larger than the small disks.
            limit_bytes: [10, 30, 300][rng.random_range(0..3)] * UPLOAD_BYTES,
            servers: Vec::new(),
            heartbeats: 0,
            rng,
        }
    }

    fn add(&mut self, data_center: usize, rack: usize, size: u64) {
        let total_bytes = size * DISK_BYTES;
        let volumes = BTreeMap::new();
        self.servers.push(Server {
            data_center,
            rack,
            total_bytes,
            free_bytes: total_bytes,
            volumes,
        });
        self.report();
    }

    fn random_size(&mut self) -> u64 {
        [1, 1, 1, 2, 4, 8][self.rng.random_range(0..6)]
    }

    /// Adds as many data centers, racks and servers as the placement needs, or one more of each.
    fn populate(&mut self) {
        let placement = self.key.placement;
        let digits =
            [placement.other_data_centers(), placement.other_racks(), placement.same_rack()];
        let [centers, racks, servers] = digits.map(|digit| {
            usize::from(digit)
                + 1
                + usize::from(self.rng.random_bool(if digit > 0 { 0.7 } else { 0.2 }))
        });
        for index in 0..centers * racks * servers {
            let size = self.random_size();
            self.add(index / (racks * servers), index / servers % racks, size);
        }
    }

    fn report(&mut self) {
        self.heartbeats += 1;
        for (n, server) in (1..).zip(&self.servers) {
            let is_low = server.free_bytes < UPLOAD_BYTES;
            let condition = if is_low { Condition::LowSpace } else { Condition::Writable };
            let volumes =
                server.volumes.values().map(|it| VolumeReport { condition, ..it.clone() });
            let used = server.volumes.len() as u32;
            let slots = used + (server.free_bytes / MIN_VOLUME_SPACE_BYTES) as u32;
            let Server { total_bytes, free_bytes, .. } = *server;
            let dir = dir(slots, used);
            let report = Heartbeat {
                seq: self.heartbeats,
                url: format!("10.0.0.{n}:8080"),
                data_center: format!("dc{}", server.data_center),
                rack: format!("rack{}", server.rack),
                dirs: vec![DirReport { total_bytes, free_bytes, min_free_bytes: 0, is_low, ..dir }],
                ..heartbeat(n, volumes.collect())
            };
            self.topology.receive(report, BootTime::default()).unwrap();
        }
        self.layouts = Layouts::build(&self.state, &self.topology, self.limit_bytes);
    }

    fn promised_uploads(&self) -> u64 {
        let LayoutKey { placement, disk, .. } = &self.key;
        let usable =
            UsableCapacity::of(&self.state, &self.topology, *placement, disk, self.limit_bytes);
        usable.bytes_in_volumes / UPLOAD_BYTES
    }

    /// The indexes of the servers that hold a volume.
    fn holders(&self, id: VolumeId) -> Vec<usize> {
        let config = self.state.volume(id).unwrap();
        (0..self.servers.len()).filter(|at| config.has_member(server(*at as u128 + 1))).collect()
    }

    fn commit(&mut self, command: &Command) {
        self.log.apply(command);
        self.state = <dyn ClusterLog>::read(&self.log, ClusterState::clone);
    }

    fn grow(&mut self, location: &LocationFilter, count: Option<usize>) {
        let growth = GrowthRequest { key: &self.key, location, failing: &HashSet::new() };
        let count = |servers| volumes_to_grow(self.key.placement, servers, count);
        let planned = growth.plan(&self.state, &self.topology, count, &mut self.rng);
        let Ok(command) = planned else { return };
        self.commit(&command);
        for id in self.state.unmade.clone() {
            let report = report_of(self.state.volume(id).unwrap());
            for holder in self.holders(id) {
                self.servers[holder].volumes.insert(id, report.clone());
            }
            self.commit(&Command::NoteMade { volumes: vec![id] });
        }
        self.report();
    }

    fn pick(&mut self, takes_second_choices: bool) -> Option<VolumeId> {
        let wanted = PickConstraints {
            avoid: &[],
            location: &LocationFilter::default(),
            turn: Turn(self.rng.random()),
            expected_bytes: &|_| 0,
        };
        let is_allowed = |id| takes_second_choices || !self.layouts.is_second_choice(id);
        let writable = &self.layouts.layouts.get(&self.key)?.writable;
        Some(writable.pick_if(&wanted, &is_allowed, &mut self.rng)?.0.id)
    }

    /// Creates the volumes that an assignment would.
    fn provision(&mut self) {
        let anywhere = &LocationFilter::default();
        let layout = self.layouts.layouts.get(&self.key).cloned().unwrap_or_default();
        if need_of(layout.writable.counts(anywhere)) != GrowthUrgency::None {
            return self.grow(anywhere, None);
        }
        let has_no_first_choice = self.pick(false).is_none();
        let growth = GrowthRequest { key: &self.key, location: anywhere, failing: &HashSet::new() };
        if has_no_first_choice && growth.can_improve(&self.state, &self.topology, &mut self.rng) {
            return self.grow(anywhere, Some(1));
        }
        let disk = &self.key.disk;
        if let Some(idle) =
            idle_server(&self.state, &self.topology, &layout.writable, disk, anywhere)
        {
            let there = LocationFilter { data_node: Some(idle.url.clone()), ..anywhere.clone() };
            self.grow(&there, Some(1));
        }
    }

    /// Stores up to `count` uploads, and returns how many were stored before one was refused.
    fn upload(&mut self, count: u64) -> u64 {
        let mut stored = 0;
        while stored < count {
            self.report();
            self.provision();
            for _ in 0..UPLOADS_PER_HEARTBEAT.min(count - stored) {
                let Some(id) = self.pick(false).or_else(|| self.pick(true)) else { return stored };
                let holders = self.holders(id);
                // `/submit` then tries another volume.
                if holders.iter().any(|at| self.servers[*at].free_bytes < UPLOAD_BYTES) {
                    break;
                }
                for holder in holders {
                    let server = &mut self.servers[holder];
                    server.free_bytes -= UPLOAD_BYTES;
                    server.volumes.get_mut(&id).unwrap().size_bytes += UPLOAD_BYTES;
                }
                stored += 1;
            }
        }
        self.report();
        stored
    }

    fn assert_keeps_promise(&mut self, case: &str) {
        let promised = self.promised_uploads();
        let stored = self.upload(promised);
        let left: Vec<_> = self.servers.iter().map(|it| it.free_bytes / UPLOAD_BYTES).collect();
        assert!(stored * 100 >= promised * 95, "{case}: {stored} of {promised}, leaving {left:?}");
    }
}

/// In every other run, one or two servers join when the cluster is partly full.
fn fill(placement: &str, seed: u64) {
    let mut fleet = Fleet::new(placement, seed);
    fleet.populate();
    if seed % 2 == 1 {
        let uploads = fleet.promised_uploads() * fleet.rng.random_range(10..60) / 100;
        assert_eq!(fleet.upload(uploads), uploads);
        for _ in 0..fleet.rng.random_range(1..=2) {
            let beside = &fleet.servers[fleet.rng.random_range(0..fleet.servers.len())];
            let data_center = beside.data_center;
            let rack = beside.rack;
            let size = fleet.random_size();
            fleet.add(data_center, rack, size);
        }
    }
    fleet.assert_keeps_promise(&format!("replication {placement}, seed {seed}"));
}

#[test]
fn unequal_disks_store_what_the_status_promised() {
    for seed in 0..from_environment("DULSE_SIMULATION_SEEDS", 2) {
        PLACEMENTS.into_iter().for_each(|placement| fill(placement, seed));
    }
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_more_unequal_disks_store_what_the_status_promised() {
    for seed in 2..40 {
        PLACEMENTS.into_iter().for_each(|placement| fill(placement, seed));
    }
}

#[test]
fn a_large_server_is_used_in_full_beside_two_small_ones_in_any_rack() {
    for rack in [0, 1] {
        let mut fleet = Fleet::new("001", 1);
        [(0, 1), (0, 1), (rack, 8)].into_iter().for_each(|(rack, size)| fleet.add(0, rack, size));
        assert_eq!(fleet.promised_uploads(), 200);
        fleet.assert_keeps_promise(&format!("rack {rack}"));
    }
}

#[test]
fn disks_of_unequal_size_fill_at_the_same_percentage() {
    for (placement, sizes) in [("000", &[8, 4, 1][..]), ("001", &[4, 4, 2, 2, 1])] {
        let mut fleet = Fleet::new(placement, 1);
        fleet.limit_bytes = 5 * UPLOAD_BYTES;
        sizes.iter().for_each(|size| fleet.add(0, 0, *size));
        fleet.upload(fleet.promised_uploads() / 2);
        let free: Vec<u64> =
            fleet.servers.iter().map(|it| it.free_bytes * 100 / it.total_bytes).collect();
        assert!(free.iter().all(|percent| percent.abs_diff(50) <= 15), "{placement}: {free:?}");
    }
}
