//! The servers that a replica placement can use at all, by their racks and data centers. Capacity plays no part.

use std::collections::{BTreeMap, BTreeSet};

use dulse_shared::id::ReplicaPlacement;

use crate::topology::VolumeServer;

/// Those of `servers` that can hold a replica of a volume whose other replicas are among them too.
pub(crate) fn eligible_servers<'a>(
    placement: ReplicaPlacement,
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
    for (center, racks) in centers {
        for (rack, count) in racks {
            if count > usize::from(placement.same_rack()) {
                main.entry(center).or_default().insert(rack);
            }
        }
    }
    servers.retain(|server| {
        main.iter().any(|(center, racks)| {
            if *center == server.data_center {
                placement.other_racks() > 0 || racks.contains(&*server.rack)
            } else {
                placement.other_data_centers() > 0
            }
        })
    });
    servers
}
