//! Which racks and data centers a placement allows for a volume's replicas.
//!
//! A set of replicas is *exact* if it follows the digits xyz to the letter: z + 1 in one rack, y in
//! other racks of that data center, and x in other data centers. The digits
//! are the least separation: replicas may be further apart, and a rack with too few servers for z
//! uses other racks. No replica is added in an extra data center, because every write would cross
//! to it.

use dulse_shared::id::ReplicaPlacement;

use super::racks::{RackSizes, Site};
use crate::topology::VolumeServer;

/// How many more failure domains of each kind a volume's replicas should be in. A greater value is
/// worse.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) struct Shortfall {
    pub(crate) data_centers: usize,
    pub(crate) racks: usize,
    pub(crate) machines: usize,
}

impl Shortfall {
    /// The shortfall of replicas at `sites`, in a cluster with this many `machines`. Each replica
    /// that the volume still lacks is assumed to make up for one rack and one data center.
    pub(crate) fn of(placement: ReplicaPlacement, sites: &[Site<'_>], machines: usize) -> Self {
        let to_come = placement.copies().saturating_sub(sites.len());
        let centers = usize::from(placement.other_data_centers()) + 1;
        let racks = centers + usize::from(placement.other_racks());
        let machines = machines.min(sites.len()).min(placement.copies());
        Self {
            data_centers: centers.saturating_sub(data_center_count(sites) + to_come),
            racks: racks.saturating_sub(count_distinct(sites, Site::full_rack) + to_come),
            machines: machines.saturating_sub(count_distinct(sites, |site| site.machine)),
        }
    }

    pub(crate) fn is_none(self) -> bool {
        self == Self::default()
    }

    /// Whether the replicas are in fewer racks or data centers than their placement asks for.
    pub(crate) const fn breaks_placement(self) -> bool {
        self.data_centers > 0 || self.racks > 0
    }
}

pub(crate) fn sites_of<'a>(servers: &[&'a VolumeServer]) -> Vec<Site<'a>> {
    servers.iter().map(|server| Site::of(server)).collect()
}

/// Whether replicas on these servers are an exact placement, or part of one.
pub fn allows(placement: ReplicaPlacement, servers: &[&VolumeServer]) -> bool {
    is_exact(placement, &sites_of(servers))
}

/// Whether replicas on these servers satisfy the placement.
pub fn satisfies(placement: ReplicaPlacement, servers: &[&VolumeServer]) -> bool {
    let sites = sites_of(servers);
    !Shortfall::of(placement, &sites, 0).breaks_placement()
        && data_center_count(&sites) <= usize::from(placement.other_data_centers()) + 1
}

/// Whether replicas at these sites are an exact placement, or part of one.
pub(crate) fn is_exact(placement: ReplicaPlacement, sites: &[Site<'_>]) -> bool {
    sites.iter().any(|main| is_exact_around(placement, *main, sites))
}

/// Whether the placement is exact with the primary in the rack of `main`.
fn is_exact_around(placement: ReplicaPlacement, main: Site<'_>, sites: &[Site<'_>]) -> bool {
    let (here, elsewhere): (Vec<Site<'_>>, Vec<_>) =
        sites.iter().partition(|site| site.data_center == main.data_center);
    let (there, beside): (Vec<Site<'_>>, Vec<_>) =
        here.iter().partition(|site| site.rack == main.rack);
    there.len() <= usize::from(placement.same_rack()) + 1
        && beside.len() <= usize::from(placement.other_racks())
        && beside.len() == count_distinct(&beside, |site| site.rack)
        && elsewhere.len() <= usize::from(placement.other_data_centers())
        && elsewhere.len() == data_center_count(&elsewhere)
}

/// Whether a volume with replicas at `others` may get one at `site`.
pub(crate) fn may_join(
    placement: ReplicaPlacement,
    racks: &RackSizes,
    others: &[Site<'_>],
    site: Site<'_>,
) -> bool {
    is_exact(placement, &[others, &[site]].concat())
        || (keeps_separation(placement, others, site)
            && !adds_needless_rack(placement, racks, others, site))
}

/// Like [`may_join`], for the destination of a move. It may also be in a rack that needs other
/// racks itself, as the primary of a new volume may. Such a rack would otherwise get no data.
pub(crate) fn may_receive(
    placement: ReplicaPlacement,
    racks: &RackSizes,
    others: &[Site<'_>],
    site: Site<'_>,
) -> bool {
    may_join(placement, racks, others, site)
        || (racks.is_short(placement, site) && keeps_separation(placement, others, site))
}

/// Whether a replica at `site` leaves the least separation within reach, or brings it nearer, and
/// is in a data center that may have it.
fn keeps_separation(placement: ReplicaPlacement, others: &[Site<'_>], site: Site<'_>) -> bool {
    if others.len() >= placement.copies() {
        return false;
    }
    let replicas_in = |center: &str| others.iter().filter(|it| it.data_center == center).count();
    let suits_center = match replicas_in(site.data_center) {
        0 => data_center_count(others) <= usize::from(placement.other_data_centers()),
        // Only the main data center has several replicas.
        here => others.iter().all(|other| replicas_in(other.data_center) <= here),
    };
    let before = Shortfall::of(placement, others, 0);
    let after = Shortfall::of(placement, &[others, &[site]].concat(), 0);
    suits_center && after.data_centers <= before.data_centers && after.racks <= before.racks
}

/// Whether `site` would add a rack for the last digit, although a rack of `others` has the servers
/// for it.
fn adds_needless_rack(
    placement: ReplicaPlacement,
    racks: &RackSizes,
    others: &[Site<'_>],
    site: Site<'_>,
) -> bool {
    let here: Vec<Site<'_>> =
        others.iter().copied().filter(|it| it.data_center == site.data_center).collect();
    here.iter().all(|other| other.rack != site.rack)
        && count_distinct(&here, |it| it.rack) > usize::from(placement.other_racks())
        && !here.iter().all(|other| racks.is_short(placement, *other))
}

fn data_center_count(sites: &[Site<'_>]) -> usize {
    count_distinct(sites, |site| site.data_center)
}

/// Counts the distinct keys. A volume has so few replicas that comparing all pairs is fastest.
fn count_distinct<'a, K: Eq>(sites: &[Site<'a>], key: impl Fn(&Site<'a>) -> K) -> usize {
    let is_first =
        |(at, site): &(usize, &Site<'a>)| sites.iter().take(*at).all(|it| key(it) != key(site));
    sites.iter().enumerate().filter(is_first).count()
}
