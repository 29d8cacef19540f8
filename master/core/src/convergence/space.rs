//! Plans the moves of replicas and shards that let a layout grow.
//!
//! A new volume needs space and a slot on several servers, so one added server does not help a full
//! cluster until it has taken data from another. A plan is accepted only if growth is possible
//! afterwards, and it takes no capacity that growth may need. Moves therefore stop by themselves,
//! and never reverse each other.

use std::{cmp::Reverse, collections::BTreeSet};

use dulse_master_raft::cluster_state::Move;
use dulse_shared::{
    id::{ServerId, VolumeId},
    wire::{ShardId, VolumeConfig, VolumeState},
};

use crate::{
    cluster::boards::CodingSurvey,
    coding::{ClusterView, movable_shards, shard_targets},
    placement::{MIN_VOLUME_SPACE_BYTES, ServerCapacity, TargetFinder, can_place, capacities},
    topology::{VolumeServer, has_healthy_replica},
    volume_layout::LayoutKey,
};

/// The maximum number of moves in one plan. More would be a rebalancing, which is the operator's
/// decision.
const MAX_MOVES: usize = 8;
/// The maximum number of servers that are tried as sources of moves. With `MAX_CANDIDATES` per
/// server, it bounds the search in a large cluster.
const MAX_SOURCES: usize = 16;
const MAX_CANDIDATES: usize = 64;

/// The replica or shard that a move transfers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Movable {
    Replica(VolumeId),
    Shard(ShardId),
}

impl Movable {
    pub(super) const fn volume(self) -> VolumeId {
        match self {
            Self::Replica(id) | Self::Shard(ShardId { volume: id, .. }) => id,
        }
    }
}

/// A server's capacity for new volumes after the moves planned so far. The bytes are negative if
/// the server is using its reserve.
#[derive(Clone, Copy, Debug)]
struct SpareCapacity {
    bytes: i64,
    slots: i64,
}

struct Search<'a> {
    cluster_view: ClusterView<'a>,
    survey: &'a CodingSurvey,
    key: &'a LayoutKey,
    wanted_bytes: i64,
    capacities: Vec<ServerCapacity>,
    /// Each server's remaining capacity, indexed like `capacities`.
    balances: Vec<SpareCapacity>,
}

/// Plans the moves after which a volume of the layout can be created and take `wanted_bytes`. The
/// list is empty if that is already possible, and the result is `None` if no plan is found.
pub(crate) fn plan_space(
    cluster_view: ClusterView<'_>,
    survey: &CodingSurvey,
    key: &LayoutKey,
    wanted_bytes: u64,
) -> Option<Vec<(Movable, Move)>> {
    let capacities = capacities(cluster_view.topology, cluster_view.state, &key.disk).ok()?;
    let balance = |capacity: &ServerCapacity| {
        Some(SpareCapacity::of(cluster_view.topology.server(capacity.server)?, capacity, key))
    };
    let balances = capacities.iter().map(balance).collect::<Option<_>>()?;
    let wanted_bytes = wanted_bytes.max(MIN_VOLUME_SPACE_BYTES).cast_signed();
    Search { cluster_view, survey, key, wanted_bytes, capacities, balances }.run()
}

impl SpareCapacity {
    fn of(server: &VolumeServer, capacity: &ServerCapacity, key: &LayoutKey) -> Self {
        let dirs =
            || server.dirs.iter().filter(|dir| dir.disk == key.disk && dir.trouble.is_none());
        let bytes =
            dirs().map(|dir| dir.free_bytes.cast_signed() - dir.min_free_bytes.cast_signed());
        let bytes = bytes.max().unwrap_or(i64::MIN / 2);
        let slots: i64 =
            dirs().map(|dir| i64::from(dir.max_volumes) - i64::from(dir.volumes)).sum();
        let has_space = capacity.new_replica_bytes >= MIN_VOLUME_SPACE_BYTES;
        let slots = if has_space && capacity.free_slots > 0 {
            capacity.free_slots.cast_signed()
        } else if has_space {
            slots.min(0)
        } else if slots == 0 {
            // Without `--max-volumes`, freeing space also frees volume slots.
            1
        } else {
            slots
        };
        Self { bytes, slots }
    }

    /// The server's capacity after it has received `item`, or given it up if `sign` is negative.
    fn after(self, item: Movable, bytes: i64, sign: i64) -> Self {
        let slots = i64::from(matches!(item, Movable::Replica(_)));
        Self { bytes: self.bytes - sign * bytes, slots: self.slots - sign * slots }
    }
}

impl Search<'_> {
    fn run(mut self) -> Option<Vec<(Movable, Move)>> {
        let mut freed: Vec<(usize, Vec<(Movable, Move)>)> = Vec::new();
        for source in self.sources() {
            if self.can_grow(None) {
                break;
            }
            let before = self.balances.clone();
            let planned = freed.iter().flat_map(|(_, moves)| moves);
            match self.free_up(source, planned.map(|(item, _)| item.volume()).collect()) {
                Some(moves) => freed.push((source, moves)),
                None => self.balances = before,
            }
        }
        if !self.can_grow(None) {
            return None;
        }
        // Drop the sources that are not needed: rack and machine rules may have made some useless.
        freed.retain(|(source, _)| {
            let before = self.balances[*source];
            self.balances[*source].slots = 0;
            let is_needed = !self.can_grow(None);
            if is_needed {
                self.balances[*source] = before;
            }
            is_needed
        });
        let moves: Vec<_> = freed.into_iter().flat_map(|(_, moves)| moves).collect();
        (moves.len() <= MAX_MOVES).then_some(moves)
    }

    fn is_enough(&self, balance: SpareCapacity) -> bool {
        balance.bytes >= self.wanted_bytes && balance.slots > 0
    }

    /// Whether a new volume can be placed on the servers that have enough capacity. The server at
    /// index `also` is assumed to have enough.
    fn can_grow(&self, also: Option<usize>) -> bool {
        let capacity = |(index, capacity): (usize, &ServerCapacity)| {
            let has_capacity = also == Some(index) || self.is_enough(self.balances[index]);
            ServerCapacity { free_slots: has_capacity.into(), ..capacity.clone() }
        };
        can_place(
            self.key.placement,
            &self.capacities.iter().enumerate().map(capacity).collect::<Vec<_>>(),
        )
    }

    fn targets(&self) -> Vec<usize> {
        let mut targets: Vec<usize> =
            (0..self.capacities.len()).filter(|at| self.is_enough(self.balances[*at])).collect();
        targets.sort_by_key(|at| Reverse(self.balances[*at].bytes));
        targets
    }

    /// The indexes of the servers that lack capacity: first those whose relief alone would allow
    /// growth, then those that lack the least.
    fn sources(&self) -> Vec<usize> {
        if self.targets().is_empty() || self.can_grow(None) {
            return Vec::new();
        }
        let mut sources: Vec<usize> =
            (0..self.capacities.len()).filter(|at| !self.is_enough(self.balances[*at])).collect();
        sources.sort_by_cached_key(|at| {
            (!self.can_grow(Some(*at)), Reverse(self.balances[*at].bytes))
        });
        sources.truncate(MAX_SOURCES);
        sources
    }

    /// Plans the moves that give `source` enough capacity, leaving the volumes in `moved` alone.
    /// `None` if that is impossible.
    fn free_up(
        &mut self,
        source: usize,
        mut moved: BTreeSet<VolumeId>,
    ) -> Option<Vec<(Movable, Move)>> {
        let ClusterView { state, topology } = self.cluster_view;
        let mut finder = TargetFinder::new(state, topology, std::iter::empty());
        let from = topology.server(self.capacities[source].server)?;
        let mut moves = Vec::new();
        for (item, size_bytes) in self.candidates(from, self.balances[source]) {
            let config = state.volume(item.volume())?;
            let bytes = size_bytes.cast_signed();
            let lacks_only_slot = self.balances[source].bytes >= self.wanted_bytes;
            if moved.contains(&config.id) || (lacks_only_slot && matches!(item, Movable::Shard(_)))
            {
                continue;
            }
            let allowed = match item {
                Movable::Shard(shard) => {
                    Some(shard_targets(self.cluster_view, config, shard, size_bytes))
                }
                Movable::Replica(_) => None,
            };
            let target = self.targets().into_iter().find(|at| {
                let to = self.capacities[*at].server;
                let frees_nothing = topology.server(to).is_some_and(|to| to.shares_disk_with(from));
                (lacks_only_slot || !frees_nothing)
                    && self.is_enough(self.balances[*at].after(item, bytes, 1))
                    && allowed.as_ref().map_or_else(
                        || finder.allows_automatic(config, &Move { from: from.id, to }),
                        |allowed| allowed.contains(&to),
                    )
            });
            let Some(target) = target else { continue };
            self.balances[target] = self.balances[target].after(item, bytes, 1);
            self.balances[source] = self.balances[source].after(item, bytes, -1);
            moved.insert(config.id);
            moves.push((item, Move { from: from.id, to: self.capacities[target].server }));
            if self.is_enough(self.balances[source]) {
                return Some(moves);
            }
            if moves.len() == MAX_MOVES {
                break;
            }
        }
        None
    }

    /// The replicas and shards that can leave a server, with their sizes: largest first if it lacks
    /// space, and smallest first if it lacks only a volume slot.
    fn candidates(&self, from: &VolumeServer, balance: SpareCapacity) -> Vec<(Movable, u64)> {
        let ClusterView { state, topology } = self.cluster_view;
        let targets: Vec<ServerId> =
            self.targets().into_iter().map(|at| self.capacities[at].server).collect();
        let can_move = |config: &VolumeConfig| {
            config.disk == self.key.disk
                && config.state == VolumeState::Writable
                && !state.moves.contains_key(&config.id)
                && topology.reports_of(config).count() >= config.log_copies()
        };
        let replicas = from.volumes.values().filter(|report| {
            state.volume(report.id).is_some_and(|config| {
                can_move(config)
                    && config.coding.is_none()
                    // Only an operator moves a volume's sole replica.
                    && config.members.len() > 1
                    && config.has_member(from.id)
                    && has_healthy_replica(from, config.id)
                    && report.condition.takes_deletes()
                    && targets.iter().any(|to| !config.has_member(*to))
            })
        });
        let shards = movable_shards(state, self.survey, from.id).filter(|(config, _)| {
            can_move(config) && targets.iter().any(|to| !config.has_shard_on(*to))
        });
        let mut candidates: Vec<(Movable, u64)> =
            replicas.map(|report| (Movable::Replica(report.id), report.size_bytes)).collect();
        if balance.bytes < self.wanted_bytes {
            candidates
                .extend(shards.map(|(_, shard)| (Movable::Shard(shard.id), shard.size_bytes)));
            candidates.sort_by_key(|(_, bytes)| Reverse(*bytes));
        } else {
            candidates.sort_by_key(|(_, bytes)| *bytes);
        }
        candidates.truncate(MAX_CANDIDATES);
        candidates
    }
}
