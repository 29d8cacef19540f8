//! Where the next volumes of a layout go, or why there can be none. Assignments and the health assessment both
//! ask here, so they cannot disagree.

use std::collections::HashSet;

use dulse_master_raft::cluster_state::{ClusterState, Command};
use dulse_shared::wire::{Code, Member, Problem};
use rand::Rng;

use crate::{
    placement::{
        LocationFilter, MIN_VOLUME_SPACE_BYTES, PlacementError, ServerCapacity, can_place,
        capacities, place_volumes,
    },
    topology::Topology,
    volume_layout::LayoutKey,
};

/// Servers named in one message.
const MAX_NAMED: usize = 5;

/// Why a layout cannot grow.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum GrowthError {
    /// The servers that the replication needs do not exist, or are down.
    #[error(transparent)]
    NoServers(PlacementError),
    /// They exist, but too many of them are full.
    #[error("{0}; after a server was added, see `dulse status`: data may have to move first")]
    NoSpace(PlacementError),
    /// Enough of them have space, but not a free slot.
    #[error(
        "no writable volumes: the volume limit is reached on {0}, where disk space is free; raise \
         --max-volumes there, or add a volume server"
    )]
    NoSlots(String),
    /// Enough of them have space and slots, but recently failed to create a volume.
    #[error(
        "no writable volumes: volume creation is failing on {failing} of {all} volume servers; see their logs"
    )]
    CreationFails { failing: usize, all: usize },
}

impl From<GrowthError> for Problem {
    fn from(error: GrowthError) -> Self {
        Self::new(Code::NoWritableVolume, error.to_string())
    }
}

/// One growth of a layout.
pub(crate) struct Growth<'a> {
    pub(crate) key: &'a LayoutKey,
    pub(crate) location: &'a LocationFilter,
    /// Servers that recently failed to create a volume.
    pub(crate) failing: &'a HashSet<Member>,
}

impl Growth<'_> {
    /// Plans up to `count(servers with a free slot)` volumes, and at least one.
    pub(crate) fn plan(
        &self,
        state: &ClusterState,
        topology: &Topology,
        count: impl Fn(usize) -> usize,
        rng: &mut impl Rng,
    ) -> Result<Command, GrowthError> {
        let Self { key, location, .. } = *self;
        let all = capacities(topology, state, &key.disk).map_err(GrowthError::NoServers)?;
        let working: Vec<ServerCapacity> =
            all.iter().filter(|capacity| !self.is_failing(capacity)).cloned().collect();
        let servers = match location.is_none() {
            true => working.iter().filter(|capacity| capacity.free_slots > 0).count(),
            false => 1,
        };
        let members = place_volumes(key.placement, location, working, count(servers), rng)
            .map_err(|error| self.diagnose(error, all))?;
        Ok(Command::CreateVolumes {
            collection: key.collection.clone(),
            placement: key.placement,
            ttl: key.ttl,
            disk: key.disk.clone(),
            members,
        })
    }

    fn is_failing(&self, capacity: &ServerCapacity) -> bool {
        self.failing.contains(&Member { server: capacity.server, run: capacity.incarnation })
    }

    /// Lifts one limit after the other, until a volume could be placed.
    fn diagnose(&self, error: PlacementError, mut capacities: Vec<ServerCapacity>) -> GrowthError {
        let is_placeable = |capacities: &[ServerCapacity]| {
            can_place(self.key.placement, capacities)
                && capacities
                    .iter()
                    .any(|capacity| capacity.free_slots > 0 && capacity.matches(self.location))
        };
        let failing = capacities.iter().filter(|capacity| self.is_failing(capacity)).count();
        if failing > 0 && is_placeable(&capacities) {
            return GrowthError::CreationFails { failing, all: capacities.len() };
        }
        let mut at_limit = Vec::new();
        for capacity in &mut capacities {
            if capacity.free_slots == 0 && capacity.new_replica_bytes >= MIN_VOLUME_SPACE_BYTES {
                capacity.free_slots = 1;
                // With several replicas, a server outside the requested location may be what is
                // missing.
                let is_relevant =
                    capacity.matches(self.location) || self.key.placement.copies() > 1;
                at_limit.extend(is_relevant.then(|| capacity.url.clone()));
            }
        }
        if !at_limit.is_empty() && is_placeable(&capacities) {
            return GrowthError::NoSlots(listed(at_limit));
        }
        capacities.iter_mut().for_each(|capacity| capacity.free_slots = 1);
        match can_place(self.key.placement, &capacities) {
            true => GrowthError::NoSpace(error),
            false => GrowthError::NoServers(error),
        }
    }
}

/// Addresses for a message, up to a limit.
pub(crate) fn listed(mut urls: Vec<String>) -> String {
    urls.sort_unstable();
    dulse_shared::plural::listed(&urls, MAX_NAMED, ", ")
}
