//! Computes how many more failures a volume survives, from where its replicas and shards are now.
//!
//! The failure domains that hold the most of them are assumed to fail first. A corrupt replica or
//! shard keeps a volume readable, but does not count as a spare.

use std::collections::{BTreeMap, HashMap};

use dulse_master_raft::cluster_state::ClusterState;
use dulse_shared::{
    id::ServerId,
    wire::{Coding, VolumeConfig, VolumeState},
};

use crate::{
    cluster::boards::CodingSurvey,
    topology::{Topology, VolumeServer, has_healthy_replica, host_of, kernel_of},
};

/// The kind of failure domain: the unit that is assumed to fail as a whole.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum DomainKind {
    Server,
    /// A file system. Servers that share one count once.
    Disk,
    Machine,
    Rack,
}

/// Maps each running server to its failure domain, for one kind of domain.
pub(crate) struct DomainMap(HashMap<ServerId, usize>);

impl DomainMap {
    pub(crate) fn new(topology: &Topology, scope: DomainKind) -> Self {
        let mut groups: BTreeMap<(&str, &str), Vec<&VolumeServer>> = BTreeMap::new();
        for server in topology.alive() {
            let group = match scope {
                DomainKind::Rack => (&*server.data_center, &*server.rack),
                DomainKind::Disk => ("", kernel_of(server)),
                DomainKind::Server | DomainKind::Machine => ("", host_of(&server.url)),
            };
            groups.entry(group).or_default().push(server);
        }
        let mut domains: Vec<Vec<&VolumeServer>> = Vec::new();
        for servers in groups.into_values() {
            match scope {
                DomainKind::Server => {
                    domains.extend(servers.into_iter().map(|server| vec![server]))
                }
                DomainKind::Disk => domains.extend(group_by_disk(servers)),
                DomainKind::Machine | DomainKind::Rack => domains.push(servers),
            }
        }
        let numbered = domains.iter().enumerate();
        Self(
            numbered
                .flat_map(|(domain, servers)| servers.iter().map(move |server| (server.id, domain)))
                .collect(),
        )
    }

    /// The number of distinct failure domains that `servers` are in.
    pub(crate) fn count(&self, servers: impl Iterator<Item = ServerId>) -> usize {
        self.shares(servers).len()
    }

    /// How many of `servers` are in each failure domain, in descending order.
    fn shares(&self, servers: impl Iterator<Item = ServerId>) -> Vec<usize> {
        let mut domains: Vec<usize> =
            servers.filter_map(|server| self.0.get(&server).copied()).collect();
        domains.sort_unstable();
        let mut shares: Vec<usize> = domains.chunk_by(usize::eq).map(<[usize]>::len).collect();
        shares.sort_unstable_by(|one, other| other.cmp(one));
        shares
    }

    /// How many failure domains can be lost while `needed` intact `holders` remain. `None` if there
    /// are already fewer than `needed` holders.
    fn spare(&self, holders: &[Holder], needed: usize) -> Option<usize> {
        holders.len().checked_sub(needed)?;
        let shares = self
            .shares(holders.iter().filter(|holder| holder.is_intact).map(|holder| holder.server));
        let mut left: usize = shares.iter().sum();
        let survived = shares.into_iter().take_while(|share| {
            left -= share;
            left >= needed
        });
        Some(survived.count())
    }
}

/// Groups servers of one kernel by the file systems that they share.
fn group_by_disk(servers: Vec<&VolumeServer>) -> Vec<Vec<&VolumeServer>> {
    let mut groups: Vec<Vec<&VolumeServer>> = Vec::new();
    for server in servers {
        let is_joined = |group: &mut Vec<&VolumeServer>| {
            let mut devices = group.iter().flat_map(|other| &other.file_systems);
            devices.any(|device| server.file_systems.contains(device))
        };
        let joined = groups.extract_if(.., is_joined).flatten().chain([server]).collect();
        groups.push(joined);
    }
    groups
}

/// Whether a volume may already hold needles. It takes uploads once all members have created it,
/// which is a moment before the masters record that.
pub(crate) fn may_hold_data(
    state: &ClusterState,
    topology: &Topology,
    config: &VolumeConfig,
) -> bool {
    !state.unmade.contains(&config.id)
        || topology.reports_of(config).count() == config.members.len()
}

/// Whether a server has files of a volume that the masters have no record of. Nothing serves or repairs those, so
/// they tolerate no failure.
pub(crate) fn has_unrecorded_data(state: &ClusterState, topology: &Topology) -> bool {
    let of_servers = topology.servers().flat_map(|server| {
        let open = server.volumes.values().filter(|it| it.live_needles > 0).map(|it| it.id);
        open.chain(server.foreign.iter().filter(|it| it.is_own).map(|it| it.id))
    });
    let of_copies = topology.copies.iter().flat_map(|copy| copy.volumes.iter().copied());
    of_servers.chain(of_copies).any(|id| state.volume(id).is_none() && !state.deleted.contains(id))
}

#[derive(Clone, Copy)]
struct Holder {
    server: ServerId,
    is_intact: bool,
}

/// The running servers that hold one volume's replicas and shards.
pub(crate) struct VolumeHoldings {
    members: Vec<Holder>,
    /// The members that are not stubs.
    full_replicas: Vec<Holder>,
    /// The holders of the volume's shards, and how many shards a read needs. `None` if the volume
    /// is not erasure-coded.
    shards: Option<(Vec<Holder>, usize)>,
}

impl VolumeHoldings {
    pub(crate) fn of(config: &VolumeConfig, topology: &Topology, survey: &CodingSurvey) -> Self {
        let members = topology.reports_of(config).filter(|(server, _)| !server.is_stale(config));
        let members = members.map(|(server, report)| {
            let is_replaced = config.state == VolumeState::Repairing { target: server.id };
            let is_intact =
                has_healthy_replica(server, config.id) && !report.has_bad_needles && !is_replaced;
            Holder { server: server.id, is_intact }
        });
        let members: Vec<Holder> = members.collect();
        let Some(generation) = config.coding.as_deref().and_then(Coding::active) else {
            return Self { members, full_replicas: Vec::new(), shards: None };
        };
        let view = survey.view(config);
        let shard = |(number, server): (usize, &ServerId)| {
            let holder = topology.server(*server).filter(|server| server.is_alive)?;
            // Until a poll covers the volume, its shards count neither as lost nor as spares.
            let is_intact = survey.volumes.contains_key(&config.id)
                && view.shard(generation, number)?.is_intact()
                && holder.hung_disks() == 0;
            Some(Holder { server: *server, is_intact })
        };
        let is_full = |member: &&Holder| {
            view.facts.replicas.get(&member.server).is_some_and(|replica| replica.base.is_none())
        };
        let shards = generation.holders.iter().enumerate().filter_map(shard).collect();
        Self {
            full_replicas: members.iter().filter(is_full).copied().collect(),
            shards: Some((shards, generation.code.data_shards())),
            members,
        }
    }

    /// How many more failure domains the volume can lose at once and stay readable. `None` if it
    /// cannot be read now.
    pub(crate) fn tolerates(&self, domains: &DomainMap) -> Option<usize> {
        let by_members = domains.spare(&self.members, 1);
        let Some((shards, needed)) = &self.shards else { return by_members };
        by_members.min(domains.spare(shards, *needed).max(domains.spare(&self.full_replicas, 1)))
    }
}

#[cfg(test)]
mod tests {
    use dulse_shared::{clock::BootTime, wire::Heartbeat};

    use super::*;
    use crate::testing::{dir, heartbeat, server};

    /// Servers from 1 on, each in the domain at its place.
    fn domains(of_servers: &[usize]) -> DomainMap {
        DomainMap((1..).map(server).zip(of_servers.iter().copied()).collect())
    }

    fn holders(intact: u128, corrupt: u128) -> Vec<Holder> {
        (1..=intact + corrupt)
            .map(|n| Holder { server: server(n), is_intact: n <= intact })
            .collect()
    }

    #[test]
    fn the_domains_with_the_most_shards_are_lost_first() {
        assert_eq!(domains(&[1, 2, 3, 4, 5, 6]).spare(&holders(6, 0), 4), Some(2));
        assert_eq!(domains(&[1, 1, 2, 3, 4, 5]).spare(&holders(6, 0), 4), Some(1));
        assert_eq!(domains(&[1, 1, 1, 2, 3, 4]).spare(&holders(6, 0), 4), Some(0));
        assert_eq!(domains(&[1, 2, 3]).spare(&holders(3, 0), 4), None);
    }

    #[test]
    fn a_corrupt_shard_is_no_spare() {
        let domains = domains(&[1, 2, 3, 4, 5, 6]);
        assert_eq!(domains.spare(&holders(5, 1), 4), Some(1));
        assert_eq!(domains.spare(&holders(3, 3), 4), Some(0));
    }

    #[test]
    fn servers_that_share_a_file_system_are_one_disk() {
        let mut topology = Topology::default();
        for (n, file_systems) in
            [(1, vec![7]), (2, vec![8]), (3, vec![7, 8]), (4, vec![9]), (5, vec![])]
        {
            let dirs = vec![dir(8, 0); file_systems.len()];
            topology
                .receive(Heartbeat { dirs, ..heartbeat(n, Vec::new()) }, BootTime::default())
                .unwrap();
            topology.note_file_systems(server(n), file_systems);
        }
        let count = |scope| DomainMap::new(&topology, scope).count((1..=5).map(server));
        assert_eq!(
            [DomainKind::Server, DomainKind::Disk, DomainKind::Machine].map(count),
            [5, 3, 1]
        );
    }
}
