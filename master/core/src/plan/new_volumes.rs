//! Decides where a layout's next volumes go, or why there can be none. Assignments and the health
//! assessment both use this code, so they cannot disagree.

use std::collections::HashSet;

use dulse_master_raft::cluster_state::{ClusterState, Command};
use dulse_shared::{
    disk::progress::DiskStatus,
    id::Ttl,
    wire::{Code, Member, Problem},
};
use rand::Rng;

use super::growth::is_built_in;
use crate::{
    placement::{
        LocationFilter, MIN_VOLUME_SPACE_BYTES, NO_WRITABLE_VOLUMES, PlacementError, Prices,
        ServerCapacity, Shortfall, Site, all_capacities, can_place, machine_count, place_volumes,
        waste,
    },
    topology::Topology,
    volume_layout::{LayoutKey, Layouts},
};

/// The maximum number of servers that one message names.
const MAX_NAMED: usize = 5;
/// The number of empty volumes in the cluster at which new layouts are refused their first volume.
const MAX_UNUSED: usize = 1_000;

/// Why a layout cannot grow.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{}{}", self.prefix(), self.cause())]
pub(crate) enum GrowthError {
    /// The servers that the replication needs do not exist, or are down.
    NoServers(PlacementError),
    /// The servers that the replication needs exist, but too many of them are full.
    NoSpace(PlacementError),
    /// Enough servers have disk space, but too few have a free volume slot.
    NoSlots(String),
    /// The file system of every data directory reports a size of 0.
    UnknownSizes,
    /// Enough servers have space and slots, but too many of them recently failed to create a
    /// volume.
    CreationFails { failing: usize, all: usize },
}

impl GrowthError {
    /// What a client's error says before the cause.
    fn prefix(&self) -> &'static str {
        match self {
            Self::NoServers(error) | Self::NoSpace(error) => error.prefix(),
            Self::NoSlots(_) | Self::UnknownSizes | Self::CreationFails { .. } => {
                NO_WRITABLE_VOLUMES
            }
        }
    }

    /// The cause and its remedy.
    pub(crate) fn cause(&self) -> String {
        match self {
            Self::NoServers(error) => error.cause(),
            Self::NoSpace(error) => format!(
                "{}; after a server was added, see `dulse status`: data may have to move first",
                error.cause()
            ),
            Self::UnknownSizes => "the file system of every data directory reports a size of 0; \
                                   use one that reports its free space"
                .to_owned(),
            Self::NoSlots(servers) => format!(
                "the volume limit is reached on {servers}, where disk space is free; raise \
                 --max-volumes there, or add a volume server"
            ),
            Self::CreationFails { failing, all } => format!(
                "volume creation is failing on {failing} of {all} volume servers; see their logs"
            ),
        }
    }
}

impl From<GrowthError> for Problem {
    fn from(error: GrowthError) -> Self {
        Self::new(Code::NoWritableVolume, error.to_string())
    }
}

/// A request to add volumes to one layout, at one location.
pub(crate) struct GrowthRequest<'a> {
    pub(crate) key: &'a LayoutKey,
    pub(crate) location: &'a LocationFilter,
    /// Servers that recently failed to create a volume.
    pub(crate) failing: &'a HashSet<Member>,
}

impl GrowthRequest<'_> {
    /// Plans up to `count(servers with a free slot)` volumes, and at least one. Stalled disks get them only
    /// if the others cannot.
    pub(crate) fn plan(
        &self,
        state: &ClusterState,
        topology: &Topology,
        count: impl Fn(usize) -> usize,
        rng: &mut impl Rng,
    ) -> Result<Command, GrowthError> {
        let Self { key, location, .. } = *self;
        let all = self.capacities(state, topology).map_err(GrowthError::NoServers)?;
        let worst_disk = self.needed_among(&all).unwrap_or(DiskStatus::Hung);
        let working = self.usable(&all, worst_disk);
        let servers = if location.is_none() {
            working.iter().filter(|capacity| capacity.free_slots > 0).count()
        } else {
            1
        };
        let members = place_volumes(key.placement, location, working, count(servers), rng)
            .map_err(|error| match self.diagnose(error, all) {
                GrowthError::NoSpace(_) if has_only_unknown_sizes(topology) => {
                    GrowthError::UnknownSizes
                }
                error => error,
            })?;
        Ok(Command::CreateVolumes {
            collection: key.collection.clone(),
            placement: key.placement,
            ttl: key.ttl,
            disk: key.disk.clone(),
            members,
        })
    }

    /// Whether a volume can be created on working disks, with replicas that are not too close
    /// together and waste no space.
    pub(crate) fn can_improve(
        &self,
        state: &ClusterState,
        topology: &Topology,
        rng: &mut impl Rng,
    ) -> bool {
        let placement = self.key.placement;
        let all = self.capacities(state, topology).unwrap_or_default();
        let working = self.usable(&all, DiskStatus::Working);
        place_volumes(placement, self.location, working, 1, rng).is_ok_and(|placed| {
            let is_chosen = |it: &&ServerCapacity| placed[0].iter().any(|(id, _)| *id == it.server);
            let chosen = all.iter().filter(is_chosen);
            let servers = placed.iter().flatten().filter_map(|(id, _)| topology.server(*id));
            let sites: Vec<Site<'_>> = servers.map(Site::of).collect();
            Shortfall::of(placement, &sites, machine_count(state, topology)).is_none()
                && waste(chosen.map(|it| &it.prices[..])) == 0
        })
    }

    /// The capacities of all servers, with their prices.
    fn capacities(
        &self,
        state: &ClusterState,
        topology: &Topology,
    ) -> Result<Vec<ServerCapacity>, PlacementError> {
        let mut all = all_capacities(topology, state, &self.key.disk)?;
        let prices = Prices::of(state, topology, self.key.placement, &self.key.disk);
        all.iter_mut().for_each(|it| it.prices = prices.of_server(it.server).to_vec());
        Ok(all)
    }

    /// Fails if a new volume would need a hung disk, or a stalled one that has not finished the
    /// previous creation. This keeps creations from piling up there.
    pub(crate) fn check_disks(
        &self,
        state: &ClusterState,
        topology: &Topology,
    ) -> Result<(), Problem> {
        let is_creating = || {
            let unmade = state.unmade.iter().filter_map(|id| state.volume(*id));
            let mut members = unmade.filter(|it| self.key.is_of(it)).flat_map(|it| &it.members);
            members.any(|it| topology.server(it.server).is_some_and(|at| at.stalled_disks() > 0))
        };
        match self.needed_disk(state, topology) {
            Some(DiskStatus::Hung) => Err(waiting_for_disk()),
            Some(DiskStatus::Stalled) if is_creating() => Err(waiting_for_disk()),
            _ => Ok(()),
        }
    }

    /// The status of the worst disk that a new volume would have to use. `None` if no volume can be
    /// placed.
    pub(crate) fn needed_disk(
        &self,
        state: &ClusterState,
        topology: &Topology,
    ) -> Option<DiskStatus> {
        self.needed_among(&all_capacities(topology, state, &self.key.disk).ok()?)
    }

    fn needed_among(&self, all: &[ServerCapacity]) -> Option<DiskStatus> {
        let steps = [DiskStatus::Working, DiskStatus::Stalled, DiskStatus::Hung];
        steps.into_iter().find(|worst_disk| self.is_placeable(&self.usable(all, *worst_disk)))
    }

    fn usable(&self, all: &[ServerCapacity], worst_disk: DiskStatus) -> Vec<ServerCapacity> {
        let usable = all.iter().filter(|it| it.disk <= worst_disk && !self.is_failing(it));
        usable.cloned().collect()
    }

    fn is_placeable(&self, capacities: &[ServerCapacity]) -> bool {
        can_place(self.key.placement, capacities)
            && capacities.iter().any(|it| it.free_slots > 0 && it.matches(self.location))
    }

    fn is_failing(&self, capacity: &ServerCapacity) -> bool {
        self.failing.contains(&Member { server: capacity.server, run: capacity.incarnation })
    }

    /// Finds out why a placement failed, by lifting one limit after another until a volume could be
    /// placed.
    fn diagnose(&self, error: PlacementError, mut capacities: Vec<ServerCapacity>) -> GrowthError {
        let failing = capacities.iter().filter(|capacity| self.is_failing(capacity)).count();
        if failing > 0 && self.is_placeable(&capacities) {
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
        if !at_limit.is_empty() && self.is_placeable(&capacities) {
            return GrowthError::NoSlots(listed(at_limit));
        }
        capacities.iter_mut().for_each(|capacity| capacity.free_slots = 1);
        if can_place(self.key.placement, &capacities) {
            GrowthError::NoSpace(error)
        } else {
            GrowthError::NoServers(error)
        }
    }
}

fn has_only_unknown_sizes(topology: &Topology) -> bool {
    let mut dirs = topology.alive().flat_map(|server| &server.dirs);
    dirs.all(|dir| dir.trouble.is_none() && dir.total_bytes == 0)
}

/// Refuses a new layout while the cluster has too many empty volumes. Any client that may assign
/// can name new collections, and unused ones must not exhaust memory. Without a TTL, the built-in
/// collections have few layouts.
pub(crate) fn check_unused(layouts: &Layouts, key: &LayoutKey) -> Result<(), Problem> {
    let is_exempt = is_built_in(&key.collection) && key.ttl == Ttl::NONE;
    if layouts.unused < MAX_UNUSED || is_exempt || layouts.layouts.contains_key(key) {
        return Ok(());
    }
    let message = format!(
        "no writable volumes: the limit on empty volumes is reached ({} in unused collections); \
         write to them, or wait until they are deleted after one day",
        layouts.unused
    );
    Err(Problem::new(Code::NoWritableVolume, message))
}

pub(crate) fn waiting_for_disk() -> Problem {
    let message = "no writable volumes: a new volume is waiting for a disk that has stalled; try \
                   again, and see `dulse status` if this persists";
    Problem::new(Code::NoWritableVolume, message)
}

/// Sorts and joins addresses for a message, naming only the first few.
pub(crate) fn listed(mut urls: Vec<String>) -> String {
    urls.sort_unstable();
    dulse_shared::plural::listed(&urls, MAX_NAMED, ", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unused_volumes_keep_out_new_collections_but_not_the_first_s3_object() {
        let mut layouts = Layouts::default();
        layouts.unused = MAX_UNUSED;
        let key = |name: &str| LayoutKey {
            collection: name.parse().unwrap(),
            ..crate::testing::plain_layout()
        };
        assert_eq!(
            ["new", "s3", ""].map(|name| check_unused(&layouts, &key(name)).is_ok()),
            [false, true, true]
        );
    }
}
