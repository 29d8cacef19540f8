//! The number of servers and machines in each rack, from which a placement learns whether its last
//! digit may be met in other racks.
//!
//! Servers that are down or full count. Otherwise an outage would spread volumes over racks, where
//! they would stay.

use std::collections::{BTreeMap, BTreeSet};

use dulse_shared::id::ReplicaPlacement;

use crate::topology::{VolumeServer, host_of};

/// Where a server is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Site<'a> {
    pub(crate) data_center: &'a str,
    pub(crate) rack: &'a str,
    pub(crate) machine: &'a str,
    pub(crate) url: &'a str,
}

/// The sizes of the racks, counting the servers that have disks of one type and are neither drained
/// nor forgotten.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct RackSizes {
    centers: BTreeMap<String, DataCenter>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct DataCenter {
    machines: usize,
    racks: BTreeMap<String, Rack>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct Rack {
    servers: usize,
    machines: usize,
}

impl<'a> Site<'a> {
    pub(crate) fn new(data_center: &'a str, rack: &'a str, url: &'a str) -> Self {
        Self { data_center, rack, machine: host_of(url), url }
    }

    pub(crate) fn of(server: &'a VolumeServer) -> Self {
        Self::new(&server.data_center, &server.rack, &server.url)
    }

    /// The rack's name with its data center's, because racks in two data centers may share a name.
    pub(super) const fn full_rack(&self) -> (&'a str, &'a str) {
        (self.data_center, self.rack)
    }
}

impl RackSizes {
    pub(crate) fn of<'a>(sites: impl Iterator<Item = Site<'a>>) -> Self {
        let mut by_center = BTreeMap::<&str, BTreeMap<&str, Vec<Site<'_>>>>::new();
        for site in sites {
            by_center.entry(site.data_center).or_default().entry(site.rack).or_default().push(site);
        }
        let centers = by_center.into_iter().map(|(name, racks)| {
            let machines: BTreeSet<&str> = racks.values().flatten().map(|it| it.machine).collect();
            let racks = racks.iter().map(|(name, sites)| ((*name).to_owned(), Rack::of(sites)));
            (name.to_owned(), DataCenter { machines: machines.len(), racks: racks.collect() })
        });
        Self { centers: centers.collect() }
    }

    /// Whether the rack of `site` cannot meet the placement's last digit by itself, and may use the
    /// other racks of its data center. Another machine comes before another server of one machine.
    pub(crate) fn is_short(&self, placement: ReplicaPlacement, site: Site<'_>) -> bool {
        let further = usize::from(placement.same_rack());
        let Some((center, rack)) = self.find(site) else {
            return false;
        };
        let lacks_machines = rack.machines <= further && center.machines > rack.machines;
        further > 0 && (rack.servers <= further || lacks_machines)
    }

    /// Whether replicas in the rack of `site` must be on separate machines, which they must if
    /// there are enough. Otherwise an outage or a full machine would create volumes that depend on
    /// one machine.
    pub(crate) fn separates_machines(&self, placement: ReplicaPlacement, site: Site<'_>) -> bool {
        let further = usize::from(placement.same_rack());
        let in_center = further + usize::from(placement.other_racks());
        self.find(site)
            .is_some_and(|(center, rack)| rack.machines > further || center.machines > in_center)
    }

    /// Whether some data center has several racks that a placement's last digit may use.
    pub(crate) fn has_other_racks(&self) -> bool {
        self.centers.values().any(|center| center.racks.len() > 1)
    }

    fn find(&self, site: Site<'_>) -> Option<(&DataCenter, Rack)> {
        let center = self.centers.get(site.data_center)?;
        Some((center, center.racks.get(site.rack).copied().unwrap_or_default()))
    }
}

impl Rack {
    /// A replaced server and its successor have one address, and count once.
    fn of(sites: &[Site<'_>]) -> Self {
        Self {
            servers: sites.iter().map(|site| site.url).collect::<BTreeSet<_>>().len(),
            machines: sites.iter().map(|site| site.machine).collect::<BTreeSet<_>>().len(),
        }
    }
}
