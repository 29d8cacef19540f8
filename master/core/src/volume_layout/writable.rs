//! The writable volumes of a layout, and how an assignment picks one.
//!
//! Writes to one volume share a sync, while writes to two volumes on one disk need two syncs that
//! wait for each other. So within one [`Turn`], all of a layout's assignments on a disk go to the
//! same volume. Volumes get turns in proportion to their remaining space, so they fill up together.
//!
//! The disk is picked at random, weighted by its server's free space, so that servers of unequal size
//! fill up together too. A disk is a file system: two data directories on one count as one.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use dulse_shared::{
    clock::BootTime,
    id::{ServerId, VolumeId},
};
use rand::{Rng, RngExt};

use super::ServerLocation;
use crate::placement::LocationFilter;

/// How long all of a layout's assignments on one disk go to the same volume. It is much longer than
/// it takes to use a fid.
const TURN: Duration = Duration::from_millis(20);
/// The maximum number of volumes that a pick examines in search of one that is not expected to be
/// full. If all are, the layout is already growing for a burst, and the next heartbeats bring the
/// real sizes.
const MAX_LOOKED_AT: usize = 16;
/// 2⁶⁴ divided by the golden ratio. Any number of its multiples are evenly spread modulo 2⁶⁴.
const GOLDEN: u64 = 0x9E37_79B9_7F4A_7C15;
/// The unit, in bytes, in which free space is counted for weighted picks, so that the sums cannot
/// overflow.
const WEIGHT_UNIT: u64 = 1 << 10;

/// The number of the current time slice, which increases every [`TURN`] and selects each disk's
/// active volume.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Turn(pub(crate) u64);

/// One file system of one server.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct DiskId {
    pub server: ServerId,
    /// The file system's device number, as the server reports it.
    pub(crate) device: u64,
}

/// The disk of a volume's primary.
pub(super) struct PrimaryDisk {
    pub(super) id: DiskId,
    pub(super) place: Arc<ServerLocation>,
    /// The free bytes above the reserve, on all of the server's disks of this type.
    pub(super) server_free_bytes: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct WritableVolume {
    pub id: VolumeId,
    pub(crate) remaining_bytes: u64,
    /// The bytes that the volume can take before it is nearly full, or 0 if it already is.
    pub(crate) until_nearly_full_bytes: u64,
}

/// The writable volumes of a layout.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Writable {
    /// The ids of the writable volumes, in insertion order.
    ids: Vec<VolumeId>,
    disks: Vec<Disk>,
    /// The cumulative weights of `disks`.
    weight_up_to: Vec<u64>,
    counts: VolumeCounts,
}

/// The writable volumes of one disk.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Disk {
    place: Arc<ServerLocation>,
    /// The disk's share of its server's free space.
    weight: u64,
    volumes: Vec<WritableVolume>,
    /// The cumulative weights of `volumes`.
    weight_up_to: Vec<u64>,
    nearly_full: usize,
}

/// The number of writable volumes, and how many of them are nearly full.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct VolumeCounts {
    pub(crate) volumes: usize,
    pub(crate) nearly_full: usize,
}

/// The constraints on picking a volume within a layout.
pub struct PickConstraints<'a> {
    /// Volumes that have just refused a write.
    pub(crate) avoid: &'a [VolumeId],
    /// Restricts the location of the volume's primary.
    pub location: &'a LocationFilter,
    pub(crate) turn: Turn,
    /// Returns the bytes that were assigned to a volume and are not in its reported size yet.
    pub(crate) expected_bytes: &'a dyn Fn(VolumeId) -> u64,
}

impl Turn {
    pub(crate) fn at(now: BootTime) -> Self {
        let turns = now.since(BootTime::default()).as_millis() / TURN.as_millis();
        // The count fits for any real uptime, and any other number would do as well.
        Self(u64::try_from(turns).unwrap_or_default())
    }
}

/// Collects the writable volumes of a layout.
#[derive(Default)]
pub(super) struct WritableBuilder {
    writable: Writable,
    /// Each disk's index in `writable.disks`.
    known_disks: HashMap<DiskId, usize>,
}

impl WritableBuilder {
    pub(super) fn push(&mut self, volume: WritableVolume, disk: PrimaryDisk) {
        let disks = &mut self.writable.disks;
        let index = *self.known_disks.entry(disk.id).or_insert(disks.len());
        if index == disks.len() {
            disks.push(Disk::new(disk));
        }
        if let Some(disk) = disks.get_mut(index) {
            disk.push(volume);
        }
        self.writable.ids.push(volume.id);
    }

    pub(super) fn finish(self) -> Writable {
        let mut writable = self.writable;
        let mut disks_by_server = HashMap::<ServerId, u64>::new();
        self.known_disks.keys().for_each(|id| *disks_by_server.entry(id.server).or_default() += 1);
        for (id, index) in self.known_disks {
            let disk = &mut writable.disks[index];
            disk.weight = disk.weight / disks_by_server[&id.server] + 1;
        }
        writable.weight_up_to = running_sums(writable.disks.iter().map(|disk| disk.weight));
        writable.counts = total_counts(writable.disks.iter());
        writable
    }
}

impl Writable {
    /// Each volume comes with its primary's disk, location and free bytes.
    #[cfg(test)]
    pub fn of(
        volumes: impl IntoIterator<Item = (WritableVolume, DiskId, Arc<ServerLocation>, u64)>,
    ) -> Self {
        let mut builder = WritableBuilder::default();
        for (volume, id, place, server_free_bytes) in volumes {
            builder.push(volume, PrimaryDisk { id, place, server_free_bytes });
        }
        builder.finish()
    }

    /// The servers that are the primary of any of these volumes that is not nearly full.
    pub fn servers(&self) -> HashSet<ServerId> {
        let with_space = self.disks.iter().filter(|disk| disk.nearly_full < disk.volumes.len());
        with_space.map(|disk| disk.place.server).collect()
    }

    pub(crate) fn ids(&self) -> &[VolumeId] {
        &self.ids
    }

    pub(crate) fn volumes(&self) -> impl Iterator<Item = &WritableVolume> {
        self.disks.iter().flat_map(|disk| &disk.volumes)
    }

    /// The volumes whose primary is on the same disk as that of volume `id`, including it.
    pub(crate) fn on_disk_of(&self, id: VolumeId) -> &[WritableVolume] {
        let disk = self.disks.iter().find(|disk| disk.volumes.iter().any(|it| it.id == id));
        disk.map_or(&[], |disk| &disk.volumes)
    }

    /// The volumes whose primary is `server`.
    pub(crate) fn on_server(&self, server: ServerId) -> impl Iterator<Item = &WritableVolume> {
        let disks = self.disks.iter().filter(move |disk| disk.place.server == server);
        disks.flat_map(|disk| &disk.volumes)
    }

    /// Counts the volumes whose primary matches `location`. Without a filter the counts are
    /// precomputed.
    pub(crate) fn counts(&self, location: &LocationFilter) -> VolumeCounts {
        if location.is_none() {
            self.counts
        } else {
            total_counts(self.disks.iter().filter(|disk| disk.is_at(location)))
        }
    }

    /// Picks a random disk, and returns its current volume with the primary's location. If that
    /// volume must be avoided or may be full, takes another, on the same disk if possible. Without
    /// a location filter this takes logarithmic time.
    pub fn pick(
        &self,
        wanted: &PickConstraints<'_>,
        rng: &mut impl Rng,
    ) -> Option<(WritableVolume, &Arc<ServerLocation>)> {
        self.pick_if(wanted, &|_| true, rng)
    }

    /// Like [`Writable::pick`], among the volumes that are allowed.
    pub(crate) fn pick_if(
        &self,
        wanted: &PickConstraints<'_>,
        is_allowed: &dyn Fn(VolumeId) -> bool,
        rng: &mut impl Rng,
    ) -> Option<(WritableVolume, &Arc<ServerLocation>)> {
        if wanted.location.is_none() {
            let start = draw(&self.weight_up_to, rng)?;
            let (before, from) = self.disks.split_at_checked(start)?;
            return pick_among(from.iter().chain(before), wanted, is_allowed);
        }
        let there: Vec<&Disk> = self.disks.iter().filter(|d| d.is_at(wanted.location)).collect();
        let start = draw(&running_sums(there.iter().map(|disk| disk.weight)), rng)?;
        let (before, from) = there.split_at_checked(start)?;
        pick_among(from.iter().chain(before).copied(), wanted, is_allowed)
    }
}

impl Disk {
    fn new(PrimaryDisk { place, server_free_bytes, .. }: PrimaryDisk) -> Self {
        let weight = server_free_bytes / WEIGHT_UNIT;
        Self { place, weight, volumes: Vec::new(), weight_up_to: Vec::new(), nearly_full: 0 }
    }

    fn push(&mut self, volume: WritableVolume) {
        let weight = volume.remaining_bytes / WEIGHT_UNIT + 1;
        self.weight_up_to.push(self.weight_up_to.last().unwrap_or(&0) + weight);
        self.nearly_full += usize::from(volume.until_nearly_full_bytes == 0);
        self.volumes.push(volume);
    }

    fn is_at(&self, location: &LocationFilter) -> bool {
        let ServerLocation { data_center, rack, url, .. } = &*self.place;
        location.matches(data_center, rack, url)
    }

    /// The disk's volumes, starting with the one whose turn it is.
    fn in_turn(&self, Turn(turn): Turn) -> impl Iterator<Item = &WritableVolume> {
        let (before, from) = self.volumes.split_at(at_share(&self.weight_up_to, spread(turn)));
        from.iter().chain(before)
    }
}

fn total_counts<'a>(disks: impl Iterator<Item = &'a Disk>) -> VolumeCounts {
    disks.fold(VolumeCounts::default(), |sum, disk| VolumeCounts {
        volumes: sum.volumes + disk.volumes.len(),
        nearly_full: sum.nearly_full + disk.nearly_full,
    })
}

/// Picks the first allowed volume that is not expected to be full, in the order of `disks`. Falls
/// back to the first allowed one.
fn pick_among<'a>(
    disks: impl Iterator<Item = &'a Disk>,
    wanted: &PickConstraints<'_>,
    is_allowed: &dyn Fn(VolumeId) -> bool,
) -> Option<(WritableVolume, &'a Arc<ServerLocation>)> {
    let of_disk =
        |disk: &'a Disk| disk.in_turn(wanted.turn).map(move |volume| (*volume, &disk.place));
    let is_wanted = |(volume, _): &(WritableVolume, _)| {
        !wanted.avoid.contains(&volume.id) && is_allowed(volume.id)
    };
    let mut first = None;
    for picked in disks.flat_map(of_disk).filter(is_wanted).take(MAX_LOOKED_AT) {
        if (wanted.expected_bytes)(picked.0.id) < picked.0.remaining_bytes {
            return Some(picked);
        }
        first = first.or(Some(picked));
    }
    first
}

/// Draws an index from cumulative weights.
fn draw(weight_up_to: &[u64], rng: &mut impl Rng) -> Option<usize> {
    let total = weight_up_to.last()?;
    let drawn = rng.random_range(0..(*total).max(1));
    Some(weight_up_to.partition_point(|sum| *sum <= drawn))
}

/// The index in cumulative weights at the fraction `share` / 2⁶⁴ of the total.
fn at_share(weight_up_to: &[u64], share: u64) -> usize {
    let total = weight_up_to.last().copied().unwrap_or(0);
    let at = (u128::from(total) * u128::from(share)) >> 64;
    weight_up_to.partition_point(|sum| u128::from(*sum) <= at)
}

/// Maps successive turns to evenly spread fractions.
const fn spread(turn: u64) -> u64 {
    turn.wrapping_mul(GOLDEN)
}

fn running_sums(weights: impl Iterator<Item = u64>) -> Vec<u64> {
    let mut sum = 0_u64;
    let sums = weights.map(|weight| {
        sum = sum.saturating_add(weight);
        sum
    });
    sums.collect()
}

/// The writable volumes of one layout, and the statistics that assignments need.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct VolumeLayout {
    /// The volumes that assignments pick from.
    pub(crate) writable: Writable,
    /// How many of the writable volumes get new files only if no other can take them.
    pub(crate) second_choices: usize,
    /// Whether any volume of the layout is full or nearly so, which a small collection's never is.
    pub(crate) has_filled_volume: bool,
    /// The bytes that still fit into the writable volumes.
    pub(crate) remaining_bytes: u64,
    /// The mean record size, which an assignment of unknown size is expected to take.
    pub(crate) needle_bytes: u64,
    /// The number of volumes with a member that has not reported since this master started.
    pub unreported: usize,
    /// The number of volumes that will be writable again shortly, after a member's restart.
    pub(crate) returning: usize,
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, HashSet};

    use rand::{SeedableRng, rngs::SmallRng};

    use super::*;
    use crate::testing::{place, server, volume};

    /// Volumes, each with its remaining space, its server and its disk. Server `n` has `n` GiB
    /// free.
    fn writable(volumes: &[(u32, u64, u128, u64)]) -> Writable {
        Writable::of(volumes.iter().map(|(n, remaining_bytes, of, device)| {
            let id = volume(*n);
            let remaining_bytes = *remaining_bytes;
            let volume =
                WritableVolume { id, remaining_bytes, until_nearly_full_bytes: remaining_bytes };
            (
                volume,
                DiskId { server: server(*of), device: *device },
                place(*of),
                (*of as u64) << 30,
            )
        }))
    }

    /// Volumes 1 to 6 on two disks of one server, and 7 to 9 on one disk of another, all with the
    /// same space.
    fn three_disks() -> Writable {
        let volumes =
            (1..=9).map(|n| if n > 6 { (n, GB, 2, 0) } else { (n, GB, 1, u64::from(n % 2)) });
        writable(&volumes.collect::<Vec<_>>())
    }

    const GB: u64 = 1 << 30;

    fn picks(
        writable: &Writable,
        avoid: &[VolumeId],
        location: &LocationFilter,
        turns: std::ops::Range<u64>,
        expected_bytes: &dyn Fn(VolumeId) -> u64,
    ) -> BTreeMap<VolumeId, usize> {
        let mut rng = SmallRng::seed_from_u64(1);
        let mut picked = BTreeMap::new();
        for turn in turns {
            for _ in 0..100 {
                let wanted = PickConstraints { avoid, location, turn: Turn(turn), expected_bytes };
                if let Some((volume, _)) = writable.pick(&wanted, &mut rng) {
                    *picked.entry(volume.id).or_default() += 1;
                }
            }
        }
        picked
    }

    fn picked(writable: &Writable, avoid: &[VolumeId], turn: u64) -> HashSet<VolumeId> {
        let anywhere = LocationFilter::default();
        picks(writable, avoid, &anywhere, turn..turn + 1, &|_| 0).into_keys().collect()
    }

    #[test]
    fn each_turn_picks_one_volume_per_disk_and_every_volume_gets_picked() {
        let writable = three_disks();
        for turn in 0..50 {
            let volumes = picked(&writable, &[], turn);
            assert_eq!(volumes.len(), 3, "one of each disk in turn {turn}");
            assert!(volumes.iter().any(|id| id.as_u32() > 6), "turn {turn}");
        }
        let all: HashSet<_> = (0..6).flat_map(|turn| picked(&writable, &[], turn)).collect();
        assert_eq!(all.len(), 9, "soon");
    }

    #[test]
    fn servers_are_picked_by_their_free_space_and_a_disk_s_volumes_by_theirs() {
        // Server 1 has a third of the free space, and two disks.
        let capacities = [(1, GB, 1, 0), (2, 3 * GB, 1, 0), (3, 9 * GB, 1, 1), (4, GB / 9, 2, 0)];
        let anywhere = LocationFilter::default();
        let picks = picks(&writable(&capacities), &[], &anywhere, 0..1200, &|_| 0);
        for (n, due) in [(1, 5_000), (2, 15_000), (3, 20_000), (4, 80_000)] {
            let count = picks[&volume(n)];
            assert!(count.abs_diff(due) < due / 20, "volume {n}: {count}, where {due} are due");
        }
    }

    #[test]
    fn a_volume_that_refuses_leaves_its_turn_to_another_of_its_disk() {
        let writable = three_disks();
        let all: Vec<VolumeId> = (1..=9).map(volume).collect();
        for turn in 0..20 {
            let in_turn: Vec<VolumeId> = picked(&writable, &[], turn).into_iter().collect();
            let instead = picked(&writable, &in_turn, turn);
            assert_eq!(instead.len(), 3, "one of each disk");
            assert!(instead.iter().all(|id| !in_turn.contains(id)));
            let left = picked(&writable, &all[..8], turn);
            assert_eq!(left, HashSet::from([volume(9)]), "other disks too");
            assert!(picked(&writable, &all, turn).is_empty());
        }
        assert!(picked(&Writable::default(), &[], 5).is_empty());
    }

    #[test]
    fn a_volume_that_is_expected_to_be_full_is_passed_over_unless_all_are() {
        let writable = three_disks();
        let anywhere = LocationFilter::default();
        let but_three = |id: VolumeId| if id == volume(3) { GB - 1 } else { GB };
        let all = |_| GB;
        let picked = |expected| picks(&writable, &[], &anywhere, 0..20, expected);
        assert_eq!(picked(&but_three).into_keys().collect::<Vec<_>>(), [volume(3)]);
        assert_eq!(picked(&all).values().sum::<usize>(), 2000, "never nothing");
    }

    #[test]
    fn a_location_filter_picks_only_what_is_there() {
        let writable = three_disks();
        let there = |n: u128| LocationFilter {
            data_node: Some(place(n).url.clone()),
            ..LocationFilter::default()
        };
        let picks = |n| picks(&writable, &[], &there(n), 0..50, &|_| 0);
        assert!(picks(2).into_keys().eq((7..=9).map(volume)));
        assert!(picks(1).into_keys().eq((1..=6).map(volume)));
        assert!(picks(3).is_empty());
        assert_eq!(writable.counts(&there(2)), VolumeCounts { volumes: 3, nearly_full: 0 });
        assert_eq!(writable.counts(&LocationFilter::default()).volumes, 9);
    }

    #[test]
    fn the_turn_advances_every_20_ms() {
        let at = |ms| Turn::at(BootTime::default().plus(Duration::from_millis(ms)));
        assert_eq!((at(0), at(19), at(20), at(50)), (Turn(0), Turn(0), Turn(1), Turn(2)));
    }
}
