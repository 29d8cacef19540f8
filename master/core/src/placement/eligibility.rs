//! Finds the servers that a replica placement can use at all, given their racks and data centers.
//! Capacity is ignored.

use std::collections::{BTreeMap, BTreeSet};

use dulse_shared::id::ReplicaPlacement;

use super::racks::{RackSizes, Site};
use crate::topology::VolumeServer;

/// Returns those `servers` that can be part of some replica set that satisfies `placement` and
/// consists only of `servers`.
pub(crate) fn eligible_servers<'a>(
    placement: ReplicaPlacement,
    sizes: &RackSizes,
    servers: impl Iterator<Item = &'a VolumeServer>,
) -> Vec<&'a VolumeServer> {
    let mut servers: Vec<&VolumeServer> = servers.collect();
    let mut centers = BTreeMap::<&str, BTreeMap<&str, usize>>::new();
    for &server in &servers {
        *centers.entry(&server.data_center).or_default().entry(&server.rack).or_default() += 1;
    }
    if centers.len() <= usize::from(placement.other_data_centers()) {
        return Vec::new();
    }
    // The racks that can have the primary, by data center.
    let mut main = BTreeMap::<&str, BTreeSet<&str>>::new();
    centers.retain(|_, racks| racks.len() > usize::from(placement.other_racks()));
    // The data centers in which a rack uses the others.
    let mut spanned = BTreeSet::<&str>::new();
    let further = usize::from(placement.same_rack());
    for (center, racks) in centers {
        let has_enough =
            racks.values().sum::<usize>() > further + usize::from(placement.other_racks());
        for (rack, count) in racks {
            let spans = has_enough && sizes.is_short(placement, Site::new(center, rack, ""));
            if spans {
                spanned.insert(center);
            }
            if spans || count > further {
                main.entry(center).or_default().insert(rack);
            }
        }
    }
    servers.retain(|server| {
        main.iter().any(|(center, racks)| {
            if *center == server.data_center {
                placement.other_racks() > 0
                    || spanned.contains(center)
                    || racks.contains(&*server.rack)
            } else {
                placement.other_data_centers() > 0
            }
        })
    });
    servers
}
