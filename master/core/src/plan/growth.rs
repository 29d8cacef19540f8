//! Decides when a layout gets more volumes, and how many.
//!
//! A layout starts with the fewest volumes that keep it writable when any one server dies, because
//! ten thousand small collections are a normal load. It grows when no volume is writable, and ahead
//! of need when its volumes are nearly full, counting both reported and recently assigned bytes.
//! Assigned fids may never be used, so those alone grow a layout only up to a limit. A busy layout
//! gets volumes on every server: see `idle_server`. `newcomers` get theirs at once.

use dulse_master_raft::cluster_state::ClusterState;
use dulse_shared::{
    disk::progress::DiskStatus,
    id::{Collection, ReplicaPlacement, VolumeId},
    wire::DiskType,
};

use crate::{
    placement::{LocationFilter, takes_volumes},
    topology::{Topology, VolumeServer},
    volume_layout::{LayoutKey, VolumeCounts, Writable},
};

/// The minimum number of volumes with space that a layout keeps, once some of its volumes are
/// nearly full.
const MIN_WITH_SPACE: usize = 2;
/// The number of volumes with space above which assigned bytes alone no longer make a layout grow.
const ENOUGH_WITH_SPACE: usize = 14;
/// The maximum number of new volumes that one request may ask for.
pub const MAX_REQUESTED: usize = 1_000;

/// How urgently a layout needs volumes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum GrowthUrgency {
    None,
    /// The layout will soon have too few volumes with space. No assignment is waiting yet.
    Soon,
    /// The layout has no writable volume.
    Now,
}

/// How urgently a layout with these counts of writable volumes needs more.
pub(crate) fn need_of(counts: VolumeCounts) -> GrowthUrgency {
    match (counts.volumes, counts.volumes.saturating_sub(counts.nearly_full)) {
        (0, _) => GrowthUrgency::Now,
        (all, with_space) if with_space < all && with_space < MIN_WITH_SPACE => GrowthUrgency::Soon,
        _ => GrowthUrgency::None,
    }
}

/// How urgently a layout needs more volumes, counting the bytes that were assigned but are not
/// reported yet.
pub(crate) fn expected_need_of(
    writable: &Writable,
    counts: VolumeCounts,
    expected_bytes: &dyn Fn(VolumeId) -> u64,
) -> GrowthUrgency {
    let with_space = counts.volumes.saturating_sub(counts.nearly_full);
    if need_of(counts) != GrowthUrgency::None || with_space > ENOUGH_WITH_SPACE {
        return need_of(counts);
    }
    let by_then = writable.volumes().filter(|v| expected_bytes(v.id) >= v.until_nearly_full_bytes);
    need_of(VolumeCounts { nearly_full: by_then.count(), ..counts })
}

/// How many volumes to create at once, given the number of `servers` with a free slot: as many as
/// were requested, or else the fewest that leave one writable whichever server dies.
pub(crate) fn volumes_to_grow(
    placement: ReplicaPlacement,
    servers: usize,
    requested: Option<usize>,
) -> usize {
    let spare = servers.saturating_sub(placement.copies());
    match requested.filter(|count| *count > 0) {
        Some(count) => count.min(MAX_REQUESTED),
        None if spare == 0 => 1,
        None => servers.div_ceil(spare),
    }
}

/// The server with the most free space among those that have a free slot and are the primary of
/// none of the layout's volumes with space. One new volume gives it a share of the writes.
pub(crate) fn idle_server<'a>(
    state: &ClusterState,
    topology: &'a Topology,
    writable: &Writable,
    disk: &DiskType,
    location: &LocationFilter,
) -> Option<&'a VolumeServer> {
    let idle = idle_servers(state, topology, writable, disk, location);
    idle.max_by_key(|server| server.free_bytes(disk))
}

/// The servers that should get a volume of a layout even if it is not busy: empty servers and, for
/// the default and S3 collections, servers without a volume of that collection. Other collections
/// are not spread, because they may be numerous and small.
pub(crate) fn newcomers<'a>(
    state: &ClusterState,
    topology: &'a Topology,
    writable: &Writable,
    key: &LayoutKey,
    location: &LocationFilter,
) -> impl Iterator<Item = &'a VolumeServer> {
    let is_built_in = is_built_in(&key.collection);
    let counts = move |collection: &Collection| !is_built_in || *collection == key.collection;
    idle_servers(state, topology, writable, &key.disk, location).filter(move |server| {
        let mut planned = state.unmade.iter().filter_map(|id| state.volume(*id));
        !server.volumes.values().any(|report| counts(&report.collection))
            && !planned.any(|config| config.has_member(server.id) && counts(&config.collection))
    })
}

pub(crate) fn is_built_in(collection: &Collection) -> bool {
    *collection == Collection::default() || collection.is_s3()
}

fn idle_servers<'a>(
    state: &ClusterState,
    topology: &'a Topology,
    writable: &Writable,
    disk: &DiskType,
    location: &LocationFilter,
) -> impl Iterator<Item = &'a VolumeServer> {
    let used = writable.servers();
    topology.alive().filter(move |server| {
        takes_volumes(state, server)
            && server.disk_for_new_replica(disk) == DiskStatus::Working
            && server.empty_slots(Some(disk)) > 0
            && location.matches(&server.data_center, &server.rack, &server.url)
            && !used.contains(&server.id)
    })
}

/// Whether uploads from the process of the volume server at `url` may prefer that server. They may
/// not once it has less than half of the average free space.
pub(crate) fn may_be_preferred(
    state: &ClusterState,
    topology: &Topology,
    disk: &DiskType,
    url: &str,
) -> bool {
    let usable =
        || topology.alive().filter(|it| takes_volumes(state, it) && it.stalled_disks() == 0);
    let free: u128 = usable().map(|server| u128::from(server.free_bytes(disk))).sum();
    let average = free / usable().count().max(1) as u128;
    usable().any(|server| server.url == url && u128::from(server.free_bytes(disk)) * 2 >= average)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use dulse_shared::clock::BootTime;

    use super::*;
    use crate::{
        testing::{heartbeat, place, server, volume},
        volume_layout::{DiskId, ServerLocation, WritableVolume},
    };

    const fn counts(volumes: usize, nearly_full: usize) -> VolumeCounts {
        VolumeCounts { volumes, nearly_full }
    }

    #[test]
    fn a_layout_grows_at_once_when_empty_and_ahead_when_few_have_space() {
        assert_eq!(need_of(counts(0, 0)), GrowthUrgency::Now);
        assert_eq!(need_of(counts(1, 0)), GrowthUrgency::None);
        assert_eq!(need_of(counts(1, 1)), GrowthUrgency::Soon);
        assert_eq!(need_of(counts(7, 6)), GrowthUrgency::Soon);
        assert_eq!(need_of(counts(7, 7)), GrowthUrgency::Soon);
        assert_eq!(need_of(counts(7, 5)), GrowthUrgency::None);
        assert_eq!(need_of(counts(2, 0)), GrowthUrgency::None);
    }

    #[test]
    fn expected_bytes_trigger_growth_only_while_a_layout_has_few_volumes() {
        let need = |volumes: u32, expected: &dyn Fn(VolumeId) -> u64| {
            let with_space = |n| WritableVolume {
                id: volume(n),
                remaining_bytes: 100,
                until_nearly_full_bytes: 90,
            };
            let disk = DiskId { server: server(1), device: 0 };
            let writable =
                Writable::of((1..=volumes).map(|n| (with_space(n), disk, place(1), 1 << 30)));
            let counts = writable.counts(&Default::default());
            expected_need_of(&writable, counts, expected)
        };
        assert_eq!(need(7, &|_| 89), GrowthUrgency::None);
        assert_eq!(need(7, &|_| 90), GrowthUrgency::Soon);
        assert_eq!(need(7, &|id| if id.as_u32() > 2 { 90 } else { 0 }), GrowthUrgency::None);
        assert_eq!(need(7, &|id| if id.as_u32() > 1 { 90 } else { 0 }), GrowthUrgency::Soon);
        assert_eq!(need(14, &|_| 90), GrowthUrgency::Soon);
        assert_eq!(need(15, &|_| 90), GrowthUrgency::None, "they may come to nothing");
    }

    fn grown(placement: &str, servers: usize, requested: Option<usize>) -> usize {
        volumes_to_grow(placement.parse().unwrap(), servers, requested)
    }

    #[test]
    fn a_layout_begins_with_few_volumes_unless_a_count_is_requested() {
        assert_eq!([0, 1, 2, 3, 9].map(|servers| grown("000", servers, None)), [1, 1, 2, 2, 2]);
        assert_eq!([1, 2, 3, 4, 9].map(|servers| grown("001", servers, None)), [1, 1, 3, 2, 2]);
        let counts = [0, 1, 9, 9_000].map(|requested| grown("000", 1, Some(requested)));
        assert_eq!(counts, [1, 1, 9, MAX_REQUESTED]);
    }
    #[test]
    fn a_server_without_a_volume_of_a_layout_is_found_unless_it_leaves() {
        let mut topology = Topology::default();
        for n in [1, 2] {
            topology.receive(heartbeat(n, vec![]), BootTime::default()).unwrap();
        }
        let on = |servers: &[u128]| {
            let with_space =
                WritableVolume { id: volume(1), remaining_bytes: 1, until_nearly_full_bytes: 1 };
            Writable::of(servers.iter().map(|n| {
                let place = ServerLocation { server: server(*n), ..(*place(1)).clone() };
                (with_space, DiskId { server: server(*n), device: 0 }, Arc::new(place), 1 << 30)
            }))
        };
        let idle = |state: &ClusterState, servers: &[u128]| {
            let location = LocationFilter::default();
            let found =
                idle_server(state, &topology, &on(servers), &DiskType::default(), &location);
            found.map(|found| found.id)
        };
        let mut state = ClusterState::default();
        assert_eq!(idle(&state, &[1]), Some(server(2)));
        assert_eq!(idle(&state, &[1, 2]), None);
        state.leaving.insert(server(2));
        assert_eq!(idle(&state, &[1]), None);
    }

    #[test]
    fn a_server_is_preferred_until_it_has_half_the_average_free_space_or_leaves() {
        let mut topology = Topology::default();
        for (n, free_gib) in [(1, 10), (2, 25), (3, 85)] {
            let mut beat = heartbeat(n, vec![]);
            beat.dirs[0].free_bytes = free_gib << 30;
            topology.receive(beat, BootTime::default()).unwrap();
        }
        let preferred = |state: &ClusterState| {
            [1, 2, 3, 4]
                .map(|n| may_be_preferred(state, &topology, &DiskType::default(), &place(n).url))
        };
        let mut state = ClusterState::default();
        assert_eq!(preferred(&state), [false, true, true, false]);
        state.leaving.insert(server(3));
        assert_eq!(preferred(&state), [true, true, false, false]);
    }
}
