//! Finds the volumes whose replicas are too close together, and plans the moves that separate them.
//! Does no I/O.
//!
//! Replicas are too close if they are in fewer racks or data centers than their placement asks for,
//! or share a machine although another could take one. Placement avoids this where it can, so such
//! volumes date from when the cluster had fewer machines, or a server had another location.
//!
//! Each move lowers the volume's [`Shortfall`], so the moves end. None takes the capacity that the next
//! new volume needs.

use std::collections::{BTreeSet, HashMap};

use dulse_master_raft::cluster_state::{Move, desired::DesiredState};
use dulse_shared::{
    id::{ReplicaPlacement, ServerId},
    wire::{DiskType, VolumeConfig},
};

use crate::{
    coding::ClusterView,
    placement::{
        LocationFilter, RackSizes, ServerCapacity, Shortfall, Site, can_place, capacities,
        is_exact, is_staying, machine_count, may_receive, place_moved_replica, place_volumes,
        rack_sizes, sites_of,
    },
    topology::VolumeServer,
};

/// A volume whose replicas are too close together.
pub(crate) struct CrowdedVolume<'a> {
    pub(crate) config: &'a VolumeConfig,
    pub(crate) shortfall: Shortfall,
    /// A move that separates the replicas further. `None` if no suitable server is running and has
    /// capacity.
    pub(crate) relief: Option<Move>,
    /// Why that move is left to an operator, if it is.
    pub(crate) hindrance: Option<Hindrance>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Hindrance {
    /// The volume is older than the feature level that separates it, and an upgrade moves nothing.
    Inherited,
    /// A server names no rack or data center. Its flag may only have been forgotten.
    UnknownLocation,
}

/// Returns the volumes whose replicas are too close together, in id order. There is capacity for
/// all their proposed moves together. `limit_bytes` is the size limit of a volume.
pub(crate) fn crowded_volumes<'a>(
    cluster_view: ClusterView<'a>,
    desired: &'a DesiredState,
    limit_bytes: u64,
) -> impl Iterator<Item = CrowdedVolume<'a>> {
    let ClusterView { state, topology } = cluster_view;
    let machines = machine_count(state, topology);
    let mut by_disk = HashMap::<&DiskType, (RackSizes, Vec<ServerCapacity>)>::new();
    let mut headrooms = HashMap::<(&DiskType, ReplicaPlacement), Headroom>::new();
    let replicated =
        state.configs().filter(|config| config.coding.is_none() && config.members.len() > 1);
    replicated.filter_map(move |config| {
        let replicas = Replicas::if_crowded(cluster_view, config, machines)?;
        let (racks, capacities) = by_disk.entry(&config.disk).or_insert_with(|| {
            let capacities = capacities(topology, state, &config.disk).unwrap_or_default();
            (rack_sizes(topology, state, &config.disk), capacities)
        });
        let shortfall = replicas.shortfall;
        if !shortfall.breaks_placement() && !replicas.could_be_separated(racks) {
            return None;
        }
        let headroom = headrooms
            .entry((&config.disk, config.placement))
            .or_insert_with(|| Headroom::of(config.placement, capacities, limit_bytes));
        let exact = replicas.relief(capacities, headroom, true);
        let relief = exact.or_else(|| replicas.relief(capacities, headroom, false));
        // Earlier feature levels already separate machines, where the result is exact.
        let is_permitted = desired.may_separate_racks(config.id)
            || (exact.is_some()
                && !shortfall.breaks_placement()
                && desired.may_separate(config.id));
        let hindrance = if replicas.has_unknown_location() {
            Some(Hindrance::UnknownLocation)
        } else {
            (!is_permitted).then_some(Hindrance::Inherited)
        };
        Some(CrowdedVolume { config, shortfall, relief, hindrance })
    })
}

/// The capacity that separation leaves for a new volume.
struct Headroom {
    bytes: u64,
    /// The servers without which no whole volume would fit any more.
    needed: BTreeSet<ServerId>,
}

impl Headroom {
    fn of(placement: ReplicaPlacement, capacities: &[ServerCapacity], bytes: u64) -> Self {
        let roomy = |without: Option<ServerId>| -> Vec<ServerCapacity> {
            let fits =
                |it: &&ServerCapacity| it.new_replica_bytes >= bytes && Some(it.server) != without;
            capacities.iter().filter(fits).cloned().collect()
        };
        let anywhere = LocationFilter::default();
        let needed = match place_volumes(placement, &anywhere, roomy(None), 1, &mut rand::rng()) {
            // A server that is needed is part of every placement.
            Ok(placed) => {
                let servers = placed.into_iter().flatten().map(|(server, _)| server);
                servers.filter(|server| !can_place(placement, &roomy(Some(*server)))).collect()
            }
            Err(_) => capacities.iter().map(|capacity| capacity.server).collect(),
        };
        Self { bytes, needed }
    }

    /// A server that is too small for two volumes keeps half of its space.
    fn allows(&self, server: &VolumeServer, target: &ServerCapacity, moved_bytes: u64) -> bool {
        let kept_bytes = || {
            let held_bytes: u64 = server.volumes.values().map(|report| report.size_bytes).sum();
            self.bytes.min((held_bytes + target.new_replica_bytes) / 2)
        };
        !self.needed.contains(&target.server)
            || (target.free_slots > 1 && target.new_replica_bytes >= moved_bytes + kept_bytes())
    }
}

/// The servers of a volume whose replicas are too close together.
struct Replicas<'a> {
    cluster_view: ClusterView<'a>,
    config: &'a VolumeConfig,
    servers: Vec<&'a VolumeServer>,
    /// The number of machines in the cluster.
    machines: usize,
    shortfall: Shortfall,
}

impl<'a> Replicas<'a> {
    /// `None` if the replicas are far enough apart, or a member's location is not known yet.
    fn if_crowded(
        cluster_view: ClusterView<'a>,
        config: &'a VolumeConfig,
        machines: usize,
    ) -> Option<Self> {
        let servers = config.members.iter().map(|member| {
            cluster_view.topology.server(member.server).filter(|server| !server.rack.is_empty())
        });
        let servers: Vec<&VolumeServer> = servers.collect::<Option<_>>()?;
        let shortfall = Shortfall::of(config.placement, &sites_of(&servers), machines);
        (!shortfall.is_none()).then_some(Self {
            cluster_view,
            config,
            servers,
            machines,
            shortfall,
        })
    }

    fn has_unknown_location(&self) -> bool {
        if self.shortfall.data_centers > 0 {
            !self.servers.iter().all(|server| server.has_named_data_center())
        } else {
            self.shortfall.racks > 0 && !self.servers.iter().all(|server| server.has_named_rack())
        }
    }

    /// Each member with the others. The primary, which is first, is the last to be moved.
    fn departures(&self) -> impl Iterator<Item = (&'a VolumeServer, Vec<&'a VolumeServer>)> {
        self.servers.iter().rev().map(|from| {
            (*from, self.servers.iter().copied().filter(|other| other.id != from.id).collect())
        })
    }

    fn is_better(&self, sites: &[Site<'_>]) -> bool {
        Shortfall::of(self.config.placement, sites, self.machines) < self.shortfall
    }

    /// Whether any server of the cluster would separate the replicas, even if it is down or full.
    fn could_be_separated(&self, racks: &RackSizes) -> bool {
        let ClusterView { state, topology } = self.cluster_view;
        self.departures().any(|(_, others)| {
            let others = sites_of(&others);
            topology.servers().any(|server| {
                let site = Site::of(server);
                self.is_better(&[&others[..], &[site]].concat())
                    && is_staying(state, topology, server.id)
                    && topology.has_disk(server, &self.config.disk)
                    && may_receive(self.config.placement, racks, &others, site)
            })
        })
    }

    /// Plans a move that separates the replicas further, and charges it to its destination.
    fn relief(
        &self,
        capacities: &mut [ServerCapacity],
        headroom: &Headroom,
        must_be_exact: bool,
    ) -> Option<Move> {
        let topology = self.cluster_view.topology;
        let VolumeConfig { id, placement, .. } = *self.config;
        let bytes = topology.largest_replica_bytes(self.config);
        self.departures().find_map(|(from, others)| {
            let staying = sites_of(&others);
            let can_take = |capacity: &ServerCapacity| {
                let sites = [&staying[..], &[capacity.site()]].concat();
                self.is_better(&sites)
                    && (!must_be_exact || is_exact(placement, &sites))
                    && topology.server(capacity.server).is_some_and(|server| {
                        !server.volumes.contains_key(&id)
                            && !server.has_unusable_files(id)
                            && headroom.allows(server, capacity, bytes)
                    })
            };
            let to = place_moved_replica(placement, &others, capacities, bytes, can_take)?;
            Some(Move { from: from.id, to })
        })
    }
}
