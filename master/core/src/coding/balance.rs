//! Plans the shard moves that fill all servers evenly.
//!
//! Only the leader remembers the plan. The balance command polls until no move is left, so a new
//! leader plans again.

use std::collections::{BTreeMap, BTreeSet};

use dulse_master_raft::cluster_state::ClusterState;
use dulse_shared::{
    id::ServerId,
    wire::{CodingStage, DiskType, ShardId, ShardReport, VolumeConfig},
};

use super::{
    cluster_view::ClusterView,
    sites::{ShardSites, other_holders},
};
use crate::{
    cluster::boards::{CodingBoard, CodingSurvey, is_rebuilding},
    plan::balance::{MAX_MOVES, ServerLoad, TOLERANCE, loads},
};

/// Returns the number of planned shard moves, after dropping those whose shards no longer exist.
pub fn moves_under_way(board: &CodingBoard) -> usize {
    let survey = board.survey();
    let exists = |id: &ShardId| {
        let facts = survey.volumes.get(&id.volume);
        facts.is_some_and(|facts| facts.shards.iter().any(|(_, shard)| shard.id == *id))
    };
    let mut moves = board.moves.lock();
    moves.retain(|id, _| exists(id));
    moves.len()
}

/// Whether a shard is being moved or rebuilt.
pub(crate) fn has_shard_work(board: &CodingBoard) -> bool {
    let survey = board.survey();
    let mut jobs = survey.volumes.values().flat_map(|facts| &facts.jobs);
    moves_under_way(board) > 0 || jobs.any(|(_, job)| is_rebuilding(job))
}

/// The shards on a server whose volumes are neither being converted nor degraded.
pub(crate) fn movable_shards<'a>(
    state: &'a ClusterState,
    survey: &'a CodingSurvey,
    server: ServerId,
) -> impl Iterator<Item = (&'a VolumeConfig, &'a ShardReport)> {
    let configs = survey.volumes.keys().filter_map(|id| state.volume(*id));
    configs.filter_map(move |config| Some((config, movable_shard(survey, config, server)?)))
}

fn movable_shard<'a>(
    survey: &'a CodingSurvey,
    config: &'a VolumeConfig,
    server: ServerId,
) -> Option<&'a ShardReport> {
    let view = survey.view(config);
    let coding = config.coding.as_deref().filter(|coding| coding.stage == CodingStage::Coded)?;
    let generation = coding.active().filter(|generation| view.is_complete(generation))?;
    view.shard(generation, generation.holders.iter().position(|holder| *holder == server)?)
}

/// The servers to which `shard` may move, and that have space for it. Only a drain may make the
/// volume depend on a second machine.
pub(crate) fn shard_targets(
    cluster_view: ClusterView<'_>,
    config: &VolumeConfig,
    shard: ShardId,
    bytes: u64,
) -> Vec<ServerId> {
    let generation =
        config.coding.as_deref().and_then(|coding| coding.generation(shard.generation));
    let holder =
        generation.and_then(|generation| generation.holders.get(usize::from(shard.number)));
    let Some((generation, holder)) = generation.zip(holder) else { return Vec::new() };
    let others = other_holders(cluster_view.topology, generation, *holder);
    let sites = ShardSites::of(cluster_view.state, cluster_view.topology, config);
    let capacities = sites.candidates(&others, bytes).into_iter().filter(|capacity| {
        let racks = others.iter().map(|(_, rack)| *rack).chain([&*capacity.rack]);
        let is_harmless = cluster_view.state.leaving.contains(holder)
            || !sites.adds_dependency(capacity, &others, generation.code);
        capacity.server != *holder && is_harmless && sites.survives_racks(generation.code, racks)
    });
    capacities.map(|capacity| capacity.server).collect()
}

/// Plans shard moves that even out disk usage. At most one shard of each volume moves, from its
/// fullest holder to the emptiest eligible server.
pub fn plan_shard_moves(
    cluster_view: ClusterView<'_>,
    survey: &CodingSurvey,
) -> BTreeMap<ShardId, ServerId> {
    let ClusterView { state, topology } = cluster_view;
    let coded = || survey.volumes.keys().filter_map(|id| state.volume(*id));
    let disks: BTreeSet<&DiskType> = coded().map(|config| &config.disk).collect();
    let mut moves = BTreeMap::new();
    for disk in disks {
        let mut loads = loads(state, topology, disk, &survey.shard_bytes);
        let of_disk = coded().filter(|config| config.disk == *disk);
        let planned =
            of_disk.filter_map(|config| move_one(cluster_view, survey, config, &mut loads));
        moves.extend(planned.take(MAX_MOVES));
    }
    moves
}

fn move_one(
    cluster_view: ClusterView<'_>,
    survey: &CodingSurvey,
    config: &VolumeConfig,
    loads: &mut [ServerLoad],
) -> Option<(ShardId, ServerId)> {
    loads.sort_by(|one, other| one.fullness().total_cmp(&other.fullness()));
    let from = loads.iter().rposition(|load| config.has_shard_on(load.server))?;
    let shard = movable_shard(survey, config, loads[from].server)?;
    let targets = shard_targets(cluster_view, config, shard.id, shard.size_bytes);
    let to = loads.iter().position(|load| targets.contains(&load.server))?;
    let source = &loads[from];
    let target = &loads[to];
    let helps = source.fullness() - target.fullness() >= TOLERANCE
        && target.part(target.used_bytes + shard.size_bytes)
            <= source.part(source.used_bytes.saturating_sub(shard.size_bytes));
    if !helps {
        return None;
    }
    loads[from].used_bytes = loads[from].used_bytes.saturating_sub(shard.size_bytes);
    loads[to].used_bytes += shard.size_bytes;
    Some((shard.id, loads[to].server))
}

#[cfg(test)]
mod tests {
    use dulse_master_raft::cluster_state::{ClusterState, Command, Recoding};
    use dulse_shared::{
        clock::BootTime,
        wire::{Coding, CodingReport, Epoch, Generation, GenerationId, Incarnation, ShardReport},
    };

    use super::*;
    use crate::{
        testing::{dir, heartbeat, plain_layout, server, volume},
        topology::Topology,
    };

    /// Servers 1 to 4 have a shard of each of ten volumes, which takes this percentage of their disks. Server 5
    /// is empty.
    fn moves(percent: u64) -> Vec<ServerId> {
        let mut state = ClusterState::default();
        let mut topology = Topology::default();
        let layout = plain_layout();
        state.apply(&Command::CreateVolumes {
            collection: layout.collection,
            placement: "001".parse().unwrap(),
            ttl: layout.ttl,
            disk: layout.disk,
            members: vec![vec![(server(1), Incarnation(1)), (server(2), Incarnation(1))]; 10],
        });
        let id = GenerationId::from(1);
        let encoder = state.volume(volume(1)).unwrap().members[0];
        let generation = Generation {
            id,
            code: "2+2".parse().unwrap(),
            encoder,
            holders: (1..=4).map(server).collect(),
        };
        for id in (1..=10).map(volume) {
            let coding =
                Some(Coding { stage: CodingStage::Coded, generations: vec![generation.clone()] });
            let recoding = Recoding {
                id,
                epoch: Epoch(1),
                coding,
                dismissed: Vec::new(),
                stays_replicated: None,
            };
            state.apply(&Command::RecodeVolume(recoding));
        }
        let report = |number: u8| CodingReport {
            server: server(u128::from(number) + 1),
            run: Incarnation(1),
            shards: Vec::from_iter((1..=10).map(|n| ShardReport {
                id: ShardId { volume: volume(n), generation: id, number },
                assigned_in: Epoch(1),
                size_bytes: dir(9, 0).total_bytes / 1_000 * percent,
                is_corrupt: false,
                lost_pages: 0,
            })),
            replicas: Vec::new(),
            jobs: Vec::new(),
        };
        for n in 1..=5 {
            topology.receive(heartbeat(n, Vec::new()), BootTime::default()).unwrap();
        }
        let survey =
            CodingSurvey::new(&state, BTreeMap::new(), &Vec::from_iter((0..4).map(report)));
        plan_shard_moves(ClusterView { state: &state, topology: &topology }, &survey)
            .into_values()
            .collect()
    }

    #[test]
    fn a_new_server_gets_its_share_of_the_shards_unless_usage_is_even_enough() {
        assert_eq!(moves(40), [server(5); 8]);
        assert_eq!(moves(4), []);
    }
}
