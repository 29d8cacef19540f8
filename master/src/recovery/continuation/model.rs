//! A model test of recovery from a surviving master, on random histories of the real state machine.
//! The survivor has a prefix of the history and a conflicting tail. Each volume server has the
//! configurations that were delivered to it.

use std::{collections::BTreeMap, sync::Arc};

use dulse_master_core::testing::{cluster, plain_layout, server};
use dulse_master_raft::cluster_state::{
    ClusterState, Command, Deletion, NextEpoch, Outcome, VolumeChange,
    continuation::{Continuation, adopt, changes_volumes},
    desired::{DesiredChange, ReplicatedState},
};
use dulse_shared::{
    id::{ServerId, VolumeId},
    wire::{Epoch, HeldVolumes, Incarnation, Member, Timeline, VolumeConfig},
};
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};

use super::plan::{ContinuationPlan, plan};

const SERVERS: u8 = 6;
const SEEDS: u64 = 2_000;

/// A recovery rule that a test run omits, to show that the checked properties depend on it.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Flaw {
    KeepsUncommittedChanges,
    KeepsOlderConfigurations,
    WaitsForNobody,
    SkipsNoIds,
}

/// What the lost masters committed, and what the volume servers stored of it.
#[derive(Default)]
struct History {
    state: ClusterState,
    configs: BTreeMap<(VolumeId, Epoch), VolumeConfig>,
    sidecars: BTreeMap<ServerId, BTreeMap<VolumeId, VolumeConfig>>,
    /// The latest epoch of each volume that all its members stored, and in which it could take writes.
    established: BTreeMap<VolumeId, Epoch>,
}

fn any_member(rng: &mut StdRng) -> Member {
    Member { server: server(rng.random_range(1..=SERVERS).into()), run: Incarnation::default() }
}

/// Draws a random command. A new epoch keeps one member, as repairs and moves do.
fn any_command(state: &ClusterState, rng: &mut StdRng) -> Command {
    let configs: Vec<&VolumeConfig> = state.configs().collect();
    match (rng.random_range(0..5), configs.choose(rng)) {
        (0, _) => Command::GrantKeys { count: 1_000_000, at_least: 0 },
        (1, _) | (_, None) => {
            let layout = plain_layout();
            let Member { server, run } = any_member(rng);
            Command::CreateVolumes {
                collection: layout.collection,
                placement: layout.placement,
                ttl: layout.ttl,
                disk: layout.disk,
                members: vec![vec![(server, run)]],
            }
        }
        (_, Some(config)) => {
            let mut members = vec![*config.members.choose(rng).unwrap(), any_member(rng)];
            members.dedup();
            let to = *[NextEpoch::Seal, NextEpoch::Open].choose(rng).unwrap();
            let change = VolumeChange { id: config.id, epoch: config.epoch, members, to };
            Command::ChangeVolumes { volumes: vec![change] }
        }
    }
}

impl History {
    /// Applies one random command. A volume's next epoch begins only once its members have stored
    /// the current one.
    fn step(&mut self, rng: &mut StdRng) {
        let command = any_command(&self.state, rng);
        if let Command::ChangeVolumes { volumes } = &command {
            self.deliver(volumes[0].id, || true);
        }
        let changed = match self.state.apply(&command) {
            Outcome::Volumes { configs } => configs.iter().map(|config| config.id).collect(),
            Outcome::Changed { ids } => ids,
            _ => Vec::new(),
        };
        for id in changed {
            self.deliver(id, || rng.random_bool(0.7));
        }
    }

    fn deliver(&mut self, id: VolumeId, mut arrives: impl FnMut() -> bool) {
        let config = self.state.volume(id).unwrap();
        self.configs.insert((id, config.epoch), config.clone());
        let reached: Vec<_> = config.members.iter().filter(|_| arrives()).collect();
        for member in &reached {
            self.sidecars.entry(member.server).or_default().insert(id, config.clone());
        }
        if reached.len() == config.members.len() {
            self.established.insert(id, config.epoch);
        }
    }

    fn held_by(&self, server: ServerId) -> HeldVolumes {
        let volumes = self.sidecars.get(&server).cloned().unwrap_or_default();
        HeldVolumes {
            server,
            cluster: Some(cluster()),
            max_volume_id: volumes.keys().max().map_or(0, |id| id.as_u32()),
            volumes: volumes.into_values().collect(),
            max_key: 0,
            masters: Vec::new(),
            left_out: Vec::new(),
        }
    }
}

/// Extends `history`, and returns the state of a master that stopped at a random point in it, with
/// entries that later leaders replaced.
fn survivor(history: &mut History, flaw: Option<Flaw>, rng: &mut StdRng) -> ReplicatedState {
    history.state.apply(&Command::FoundCluster { cluster: cluster() });
    (0..rng.random_range(1..20)).for_each(|_| history.step(rng));
    let mut state = ReplicatedState::from(history.state.clone());
    let uncommitted = any_command(&state.cluster, rng).into();
    if !changes_volumes(&uncommitted) || flaw == Some(Flaw::KeepsUncommittedChanges) {
        state.apply(&uncommitted);
    }
    (0..rng.random_range(0..20)).for_each(|_| history.step(rng));
    if flaw != Some(Flaw::SkipsNoIds) {
        Continuation::begin(&mut state, cluster(), Timeline::default().successor(1, 0), 1);
    }
    state
}

/// Runs a recovery, starting each awaited server in turn. Returns the servers that were started.
fn recover(
    state: &mut ReplicatedState,
    history: &History,
    flaw: Option<Flaw>,
    rng: &mut StdRng,
) -> Vec<ServerId> {
    let mut started = vec![any_member(rng).server];
    loop {
        let held: Vec<HeldVolumes> = started.iter().map(|id| history.held_by(*id)).collect();
        let joined: Vec<_> = held.iter().map(|held| ("server", held)).collect();
        match plan(&state.cluster, cluster(), &joined) {
            ContinuationPlan::Await(servers) if flaw == Some(Flaw::WaitsForNobody) => {
                for (server, run) in servers {
                    state.apply(&Command::ForgetServer { server, run }.into());
                }
            }
            ContinuationPlan::Await(servers) => started.extend(servers.keys().next()),
            ContinuationPlan::Adopt(mut adoption) => {
                if flaw == Some(Flaw::KeepsOlderConfigurations) {
                    adoption.volumes.retain(|held| state.cluster.volume(held.id).is_none());
                }
                if flaw != Some(Flaw::SkipsNoIds) {
                    state.apply(&Command::RecoverCluster(adoption.ids).into());
                }
                state.apply(&DesiredChange::AdoptVolumes { volumes: adoption.volumes }.into());
                return started;
            }
        }
    }
}

fn check(seed: u64, flaw: Option<Flaw>) -> Result<(), String> {
    let rng = &mut StdRng::seed_from_u64(seed);
    let mut history = History::default();
    let mut state = survivor(&mut history, flaw, rng);
    let started = recover(&mut state, &history, flaw, rng);
    let state = state.cluster;
    for config in state.configs() {
        if history.configs.get(&(config.id, config.epoch)) != Some(config) {
            return Err(format!(
                "volume {} has a configuration that was never committed",
                config.id
            ));
        }
        if history.established.get(&config.id) > Some(&config.epoch) {
            return Err(format!("volume {} lacks an epoch that took writes", config.id));
        }
    }
    for held in started.into_iter().flat_map(|server| history.held_by(server).volumes) {
        if !state.volumes.contains_key(&held.id) || state.unmade.contains(&held.id) {
            return Err(format!("volume {} is not known to exist", held.id));
        }
    }
    let old = &history.state;
    if state.next_key < old.next_key || state.next_volume_id < old.next_volume_id {
        return Err("ids are assigned twice".to_owned());
    }
    Ok(())
}

#[test]
fn a_survivor_finds_every_epoch_that_took_writes_and_reuses_no_id() {
    for seed in 0..SEEDS {
        assert_eq!(check(seed, None), Ok(()), "seed {seed}");
    }
}

#[test]
fn each_rule_is_needed() {
    use Flaw::*;
    for flaw in [KeepsUncommittedChanges, KeepsOlderConfigurations, WaitsForNobody, SkipsNoIds] {
        assert!((0..SEEDS).any(|seed| check(seed, Some(flaw)).is_err()), "{flaw:?}");
    }
}

#[test]
fn adoption_revives_no_deleted_volume_and_lowers_no_replication() {
    let rng = &mut StdRng::seed_from_u64(1);
    let mut history = History::default();
    while history.state.volumes.len() < 2 {
        history.step(rng);
    }
    let mut state = history.state;
    let newer = |config: &VolumeConfig| VolumeConfig { epoch: Epoch(99), ..config.clone() };
    let held: Vec<_> = state.configs().map(newer).map(Arc::new).collect();
    let deletion = Deletion { id: held[0].id, epoch: state.volumes[&held[0].id].epoch };
    state.apply(&Command::DeleteVolumes { volumes: vec![deletion] });
    let collection = held[1].collection.clone();
    let placement = "001".parse().unwrap();
    state.apply(&Command::PlaceCollection { collection, placement });
    adopt(&mut state, &held);
    let adopted: Vec<_> = state.configs().map(|it| (it.id, it.epoch, it.placement)).collect();
    assert_eq!(adopted, [(held[1].id, Epoch(99), placement)]);
}
