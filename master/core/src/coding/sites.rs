//! Chooses a volume's erasure code, and the servers that get its shards.
//!
//! No two shards share a failure domain, and the shards survive the losses that the volume's
//! replication setting survives.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use dulse_master_raft::cluster_state::ClusterState;
use dulse_shared::{
    id::{ReplicaPlacement, ServerId},
    size::ByteSize,
    wire::{Coding, ErasureCode, Generation, VolumeConfig},
};

use crate::{
    placement::{ServerCapacity, capacities, is_forgotten},
    topology::{Topology, host_of},
};

/// The codes that `auto` chooses from, widest first, as (minimum failure domains, data shards,
/// parity shards). The wide codes leave one domain spare for repairs.
const AUTO_CODES: [(usize, u8, u8); 5] = [(15, 10, 4), (10, 6, 3), (6, 4, 2), (5, 3, 2), (4, 2, 2)];

/// The bytes that each needle's table row adds to the data that is split into shards.
const BYTES_PER_ROW: u64 = 24;
/// An upper bound on the overhead of a shard generation: a header, and a partial page for each data
/// shard of the widest code.
const PADDING_BYTES: u64 = 128 << 10;
/// The minimum number of failure domains for automatic erasure coding.
const MIN_DOMAINS: usize = 4;

/// The kind of failure domain that shards are spread over: machines, or else volume servers.
#[derive(Clone, Copy, Debug)]
pub(super) struct Domains {
    are_machines: bool,
}

impl Domains {
    /// Uses machines as failure domains if the cluster has several, and otherwise volume servers.
    pub(super) fn of(state: &ClusterState, topology: &Topology) -> Self {
        Self { are_machines: machine_count(state, topology) > 1 }
    }

    pub(super) fn are_machines(self) -> bool {
        self.are_machines
    }

    /// The name of the failure domain of the server at `url`.
    pub(super) fn name(self, url: &str) -> &str {
        if self.are_machines { host_of(url) } else { url }
    }

    pub(super) fn count<'a>(self, urls: impl Iterator<Item = &'a str>) -> usize {
        urls.map(|url| self.name(url)).collect::<BTreeSet<_>>().len()
    }
}

/// The machine with the most shards of a volume. `None` unless some machine has two or more.
fn home_machine(topology: &Topology, config: &VolumeConfig) -> Option<String> {
    let generation = config.coding.as_deref()?.active()?;
    let urls: BTreeSet<&str> =
        generation.holders.iter().filter_map(|id| Some(&*topology.server(*id)?.url)).collect();
    let mut shards: BTreeMap<&str, usize> = BTreeMap::new();
    urls.into_iter().for_each(|url| *shards.entry(host_of(url)).or_default() += 1);
    let (machine, count) = shards.into_iter().max_by_key(|(_, count)| *count)?;
    (count > 1).then(|| machine.to_owned())
}

/// The number of machines with volume servers. Unreachable ones count, so that the failure domains
/// of a two-machine cluster do not change when one is down.
fn machine_count(state: &ClusterState, topology: &Topology) -> usize {
    let known = topology
        .servers()
        .filter(|server| !server.url.is_empty() && !is_forgotten(state, topology, server.id));
    known.map(|server| host_of(&server.url)).collect::<BTreeSet<_>>().len()
}

/// An upper bound on the size of the data that is split into shards: the records, a table row for
/// each, page checksums and padding.
pub(super) fn base_bytes(record_bytes: u64, needles: u64) -> u64 {
    record_bytes + needles * BYTES_PER_ROW + record_bytes / 256 + PADDING_BYTES
}

/// The servers that store a volume's data now, and how much each stores. A new shard generation
/// frees that space.
#[derive(Clone, Debug, Default)]
struct CurrentFootprint {
    servers: Vec<ServerId>,
    bytes_each: u64,
    are_shards: bool,
}

impl CurrentFootprint {
    fn by(topology: &Topology, config: &VolumeConfig) -> Self {
        let bytes = topology.last_report_of(config).map_or(0, |report| {
            base_bytes(report.logical_bytes(), report.live_needles + report.garbage_needles)
        });
        match config.coding.as_deref().and_then(Coding::active) {
            Some(Generation { holders, code, .. }) => Self {
                servers: holders.clone(),
                bytes_each: bytes.div_ceil(code.data_shards() as u64),
                are_shards: true,
            },
            None => {
                let servers = config.members.iter().map(|member| member.server).collect();
                Self { servers, bytes_each: bytes, are_shards: false }
            }
        }
    }
}

/// The candidate servers for one volume's shards, and the rules for choosing among them.
#[derive(Clone, Debug)]
pub(super) struct ShardSites {
    pub(super) domains: Domains,
    placement: ReplicaPlacement,
    pub(super) capacities: Vec<ServerCapacity>,
    occupied: CurrentFootprint,
    /// The machine that holds several of the volume's shards, if any. Such a volume keeps servers
    /// as its failure domains, so that adding a machine stops neither its vacuum nor its repair.
    home: Option<String>,
}

impl ShardSites {
    /// Collects the servers that have the volume's disk type and are in its data center.
    pub(super) fn of(state: &ClusterState, topology: &Topology, config: &VolumeConfig) -> Self {
        let member = config.members.iter().find_map(|member| topology.server(member.server));
        let mut capacities = capacities(topology, state, &config.disk).unwrap_or_default();
        capacities.retain(|capacity| {
            member.is_some_and(|member| member.data_center == capacity.data_center)
        });
        let home = home_machine(topology, config);
        let occupied = CurrentFootprint::by(topology, config);
        let domains =
            Domains { are_machines: home.is_none() && Domains::of(state, topology).are_machines };
        Self { domains, placement: config.placement, capacities, occupied, home }
    }

    pub(super) fn domain_count(&self) -> usize {
        self.domains.count(self.capacities.iter().map(|capacity| &*capacity.url))
    }

    /// The code that `auto` would choose if free space were unlimited.
    pub(super) fn widest_code(&self) -> Option<ErasureCode> {
        self.choose(0).ok().map(|(code, _)| code)
    }

    /// Chooses the widest automatic code for which there are enough failure domains and space.
    /// Returns it with the server for each shard.
    pub(super) fn choose(&self, base_bytes: u64) -> Result<(ErasureCode, Vec<ServerId>), String> {
        let domains = self.domain_count();
        let suited = AUTO_CODES.iter().filter(|(least, ..)| *least <= domains);
        let mut error = format!(
            "automatic erasure coding needs at least {MIN_DOMAINS} failure domains (machines, or disks on a \
             single machine), but {domains} are available"
        );
        for code in suited.filter_map(|(_, data, parity)| ErasureCode::new(*data, *parity)) {
            match self.place(code, base_bytes) {
                Ok(holders) => return Ok((code, holders)),
                Err(reason) => error = reason,
            }
        }
        Err(error)
    }

    /// Chooses a server for each shard of `code`. It spreads them over the racks, then prefers
    /// servers that hold the current shards, and then those with the most free space.
    pub(super) fn place(
        &self,
        code: ErasureCode,
        base_bytes: u64,
    ) -> Result<Vec<ServerId>, String> {
        let placement = self.placement;
        let total = code.total_shards();
        if code.parity_shards() + 1 < placement.copies() {
            return Err(format!(
                "code {code} would tolerate fewer failures than replication {placement}: use at \
                 least {} parity shards",
                placement.copies() - 1
            ));
        }
        let domains = self.domain_count();
        if domains < total {
            return Err(format!(
                "code {code} needs {total} failure domains (machines, or disks on a single \
                 machine), but {domains} are available"
            ));
        }
        let shard_bytes = base_bytes.div_ceil(code.data_shards() as u64);
        let mut chosen: Vec<&ServerCapacity> = Vec::new();
        while chosen.len() < total {
            let others: Vec<(&str, &str)> =
                chosen.iter().map(|capacity| (&*capacity.url, &*capacity.rack)).collect();
            let fits = |capacity: &&ServerCapacity| {
                self.has_space_for_generation(capacity, shard_bytes)
                    && !self.adds_dependency(capacity, &others, code)
            };
            let Some(capacity) = self.ranked(&others).into_iter().find(fits) else {
                return Err(format!(
                    "fewer than {total} failure domains have space for a shard of {}: free disk space, add a volume server, or run `dulse cluster balance`",
                    ByteSize(shard_bytes)
                ));
            };
            chosen.push(capacity);
        }
        if !self.survives_racks(code, chosen.iter().map(|capacity| &*capacity.rack)) {
            return Err(format!(
                "code {code} would not survive the rack losses that replication {placement} \
                 survives: add racks"
            ));
        }
        Ok(chosen.into_iter().map(|capacity| capacity.server).collect())
    }

    /// Whether a server has space for a new shard of `shard_bytes`. A server that will free at
    /// least as much may borrow from its reserve, or a full cluster could neither vacuum nor
    /// encode.
    fn has_space_for_generation(&self, capacity: &ServerCapacity, shard_bytes: u64) -> bool {
        let CurrentFootprint { servers, bytes_each, .. } = &self.occupied;
        let may_borrow = servers.contains(&capacity.server) && shard_bytes <= *bytes_each;
        shard_bytes <= if may_borrow { capacity.reclaim_bytes } else { capacity.new_replica_bytes }
    }

    /// Whether one more shard on this server would make the volume depend on a second machine,
    /// which would then have more shards than the code can lose.
    pub(super) fn adds_dependency(
        &self,
        capacity: &ServerCapacity,
        others: &[(&str, &str)],
        code: ErasureCode,
    ) -> bool {
        let on_machine = others.iter().filter(|(url, _)| host_of(url) == capacity.host()).count();
        self.home.as_deref().is_some_and(|home| home != capacity.host())
            && !self.occupied.servers.contains(&capacity.server)
            && on_machine >= code.parity_shards()
    }

    /// The servers that can take one more shard, best first. `others` lists the address and rack of
    /// each other holder.
    pub(super) fn candidates(
        &self,
        others: &[(&str, &str)],
        shard_bytes: u64,
    ) -> Vec<&ServerCapacity> {
        let mut capacities = self.ranked(others);
        capacities.retain(|capacity| capacity.new_replica_bytes >= shard_bytes);
        capacities
    }

    /// The servers in failure domains that have no other shard, best first. `others` lists the
    /// address and rack of each other holder.
    pub(super) fn ranked(&self, others: &[(&str, &str)]) -> Vec<&ServerCapacity> {
        let is_free = |capacity: &&ServerCapacity| {
            let domain = self.domains.name(&capacity.url);
            others.iter().all(|(url, _)| self.domains.name(url) != domain)
        };
        let mut capacities: Vec<&ServerCapacity> = self.capacities.iter().filter(is_free).collect();
        capacities.sort_by_cached_key(|capacity| {
            let in_rack = others.iter().filter(|(_, rack)| *rack == capacity.rack).count();
            let on_machine =
                others.iter().filter(|(url, _)| host_of(url) == capacity.host()).count();
            let has_shard =
                self.occupied.are_shards && self.occupied.servers.contains(&capacity.server);
            (in_rack, !has_shard, on_machine, Reverse(capacity.new_replica_bytes))
        });
        capacities
    }

    /// Whether shards in these racks survive the loss of as many racks as the replicas would.
    pub(super) fn survives_racks<'a>(
        &self,
        code: ErasureCode,
        racks: impl Iterator<Item = &'a str>,
    ) -> bool {
        let mut shards_by_rack: BTreeMap<&str, usize> = BTreeMap::new();
        racks.for_each(|rack| *shards_by_rack.entry(rack).or_default() += 1);
        let mut counts: Vec<usize> = shards_by_rack.into_values().collect();
        counts.sort_unstable_by_key(|count| Reverse(*count));
        counts.iter().take(self.placement.other_racks().into()).sum::<usize>()
            <= code.parity_shards()
    }
}

/// The addresses and racks of a generation's known holders, other than `holder`.
pub(super) fn other_holders<'a>(
    topology: &'a Topology,
    generation: &Generation,
    holder: ServerId,
) -> Vec<(&'a str, &'a str)> {
    let others = generation.holders.iter().filter(|other| **other != holder);
    let known = others.filter_map(|other| topology.server(*other));
    known.map(|server| (&*server.url, &*server.rack)).collect()
}

/// Whether removing `server` would leave a coded volume with fewer failure domains than shards.
pub fn needs_narrower_code(
    state: &ClusterState,
    topology: &Topology,
    config: &VolumeConfig,
    server: ServerId,
) -> bool {
    let Some(generation) = config.coding.as_deref().and_then(|coding| coding.active()) else {
        return false;
    };
    let mut sites = ShardSites::of(state, topology, config);
    sites.capacities.retain(|capacity| capacity.server != server);
    sites.domain_count() < generation.code.total_shards()
}

#[cfg(test)]
mod tests {
    use dulse_shared::wire::Incarnation;

    use super::*;
    use crate::testing::server;

    /// Servers as (machine, rack), each with 100 free bytes.
    fn sites(placement: &str, servers: impl IntoIterator<Item = (u32, u32)>) -> ShardSites {
        let capacity = |(n, (machine, rack)): (u128, (u32, u32))| ServerCapacity {
            server: server(n),
            incarnation: Incarnation(1),
            url: format!("m{machine}:{n}"),
            data_center: String::new(),
            rack: rack.to_string(),
            racks: Default::default(),
            free_slots: 1,
            free_bytes: 100,
            new_replica_bytes: 100,
            repair_bytes: 100,
            repair_slots: 1,
            reclaim_bytes: 150,
            prices: Vec::new(),
            disk: Default::default(),
        };
        let capacities: Vec<ServerCapacity> = (1..).zip(servers).map(capacity).collect();
        let are_machines =
            capacities.iter().any(|capacity| capacity.host() != capacities[0].host());
        ShardSites {
            domains: Domains { are_machines },
            placement: placement.parse().unwrap(),
            capacities,
            occupied: CurrentFootprint::default(),
            home: None,
        }
    }

    fn auto(sites: &ShardSites) -> Option<String> {
        sites.choose(1).ok().map(|(code, _)| code.to_string())
    }

    #[test]
    fn auto_widens_with_the_machines_and_counts_disks_only_on_a_single_one() {
        for (machines, code) in [
            (3, None),
            (4, Some("2+2")),
            (5, Some("3+2")),
            (9, Some("4+2")),
            (14, Some("6+3")),
            (15, Some("10+4")),
        ] {
            let two_disks_each = (0..2 * machines).map(|n| (n / 2, 0));
            assert_eq!(auto(&sites("001", two_disks_each)).as_deref(), code, "{machines}");
        }
        assert_eq!(auto(&sites("001", [(0, 0); 4])).as_deref(), Some("2+2"));
    }

    #[test]
    fn no_code_tolerates_fewer_failures_than_the_replicas() {
        let machines = |count| (0..count).map(|n| (n, 0));
        assert_eq!(auto(&sites("003", machines(9))), None);
        assert_eq!(auto(&sites("003", machines(10))).as_deref(), Some("6+3"));
        let refused = sites("002", machines(6)).place("5+1".parse().unwrap(), 1);
        assert!(refused.unwrap_err().contains("at least 2 parity shards"));

        let in_racks = |racks| (0..6).map(move |n| (n, n % racks));
        assert_eq!(auto(&sites("010", in_racks(3))).as_deref(), Some("4+2"));
        assert_eq!(auto(&sites("010", in_racks(2))).as_deref(), Some("2+2"));
        assert_eq!(auto(&sites("020", in_racks(3))), None);
    }

    #[test]
    fn a_full_server_narrows_the_code_and_does_not_stop_coding() {
        let mut sites = sites("001", (0..6).map(|n| (n, 0)));
        sites.capacities[0].new_replica_bytes = 10;
        assert_eq!(sites.choose(40).unwrap().1.len(), 6);
        let (code, holders) = sites.choose(44).unwrap();
        assert_eq!(code.to_string(), "3+2");
        assert!(!holders.contains(&server(1)));
        assert!(sites.choose(4_000).unwrap_err().contains("space"));
    }

    #[test]
    fn a_volume_that_depends_on_one_machine_does_not_come_to_depend_on_two() {
        let mut sites = sites("001", [(0, 0), (0, 0), (0, 0), (1, 0), (1, 0), (1, 0)]);
        (sites.domains, sites.home) = (Domains { are_machines: false }, Some("m0".to_owned()));
        let (code, holders) = sites.choose(1).unwrap();
        assert_eq!(code.to_string(), "3+2");
        assert_eq!(holders.iter().filter(|holder| holder.as_u128() > 3).count(), 2);
    }

    #[test]
    fn holders_borrow_from_the_reserve_only_what_they_get_back() {
        let mut sites = sites("001", (0..7).map(|n| (n, 0)));
        sites.capacities[..6].iter_mut().for_each(|capacity| capacity.new_replica_bytes = 0);
        let holders = (1..=6).map(server).collect::<Vec<_>>();
        let code = "4+2".parse().unwrap();
        sites.occupied =
            CurrentFootprint { servers: holders.clone(), bytes_each: 50, are_shards: true };
        assert_eq!(sites.place(code, 200).unwrap(), holders);
        assert!(sites.place(code, 204).is_err());
        sites.capacities[..2].iter_mut().for_each(|capacity| capacity.reclaim_bytes = 49);
        assert!(sites.place(code, 200).is_err());
    }
}
