//! Follows the pending copies from one observation to the next: the bytes left, their rate, and the
//! copies that fail or do not advance. Does no I/O.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    time::Duration,
};

use dulse_shared::{
    clock::BootTime,
    id::{ServerId, VolumeId},
    wire::pending_copies::{CopyFigures, PendingCopies, STALL_LIMIT, stall_limit},
};

use super::needs::Need;
use crate::topology::CopyTrouble;

/// The period over which a rate is measured.
const RATE_WINDOW: Duration = Duration::from_secs(60);
/// The shortest period from which a rate is shown.
const MIN_RATE_WINDOW: Duration = Duration::from_secs(2);
/// How long the failures of a volume count after it has ceased to need a copy without getting one.
/// An automatic move that has failed is planned again within this time.
const FAILURE_MEMORY: Duration = Duration::from_secs(180);

#[derive(Default)]
pub(super) struct CopyTracker {
    pending: BTreeMap<VolumeId, PendingVolume>,
    failures: BTreeMap<VolumeId, Failures>,
    /// When any copy last advanced or ended.
    advanced_at: BootTime,
    observed_at: BootTime,
    /// The meters of the repairs and of the moves.
    meters: [Meter; 2],
}

struct PendingVolume {
    need: Need,
    done_bytes: u64,
    /// When the copy last advanced, or last had a reason to wait.
    advanced_at: BootTime,
    setbacks: u32,
}

struct Failures {
    count: u32,
    target: ServerId,
    at: BootTime,
    /// The volume's members at the time. Any change of them ends the failures.
    members: Vec<ServerId>,
}

/// The work of one kind between the recent observations, oldest first.
#[derive(Default)]
struct Meter(VecDeque<Sample>);

struct Sample {
    length: Duration,
    bytes: u64,
    /// The number of servers that were sending.
    sources: usize,
}

impl PendingVolume {
    /// The bytes left of the repairs and of the moves. Missing replicas are copied first.
    fn bytes_left(&self) -> [u64; 2] {
        let Need { repairs, moves, .. } = self.need;
        if repairs.copies > 0 {
            [
                repairs.bytes - self.done_bytes.min(repairs.bytes / repairs.copies as u64),
                moves.bytes,
            ]
        } else {
            [0, moves.bytes - self.done_bytes.min(moves.bytes / moves.copies.max(1) as u64)]
        }
    }

    const fn copies(&self) -> [usize; 2] {
        [self.need.repairs.copies, self.need.moves.copies]
    }

    /// Takes the next observation, and returns whether the copy has advanced.
    fn update(&mut self, need: Need, repair_delay: Duration, now: BootTime) -> bool {
        let total = |need: &Need| need.repairs.copies + need.moves.copies;
        let has_completed_one = total(&need) < total(&self.need);
        let kept_bytes = if has_completed_one { 0 } else { self.done_bytes };
        let done_bytes = need.done_bytes.unwrap_or(kept_bytes);
        let has_advanced = has_completed_one
            || done_bytes > self.done_bytes
            || need.converted_bytes > self.need.converted_bytes;
        if has_completed_one || need.is_unreported {
            self.setbacks = 0;
        } else if done_bytes < self.done_bytes {
            self.setbacks += 1;
        }
        let has_begun = need.target.is_some() && self.need.target.is_none();
        // With another disk type, the copy may be possible for the first time.
        let has_new_type = need.disk != self.need.disk;
        if need.repairs.copies > self.need.repairs.copies {
            self.advanced_at = now.plus(repair_delay);
        } else if has_advanced || has_begun || has_new_type {
            self.advanced_at = now;
        } else if need.is_deferred || need.is_unreported {
            self.advanced_at = self.advanced_at.max(now);
        }
        self.done_bytes = done_bytes;
        self.need = need;
        has_advanced
    }
}

impl Meter {
    fn add(&mut self, sample: Sample) {
        // The wait for the first copy says nothing about the rate.
        if self.0.is_empty() && sample.bytes == 0 {
            return;
        }
        self.0.push_back(sample);
        while self.0.iter().skip(1).map(|it| it.length).sum::<Duration>() >= RATE_WINDOW {
            self.0.pop_front();
        }
    }

    /// The bytes per second of all servers together, and of one that is sending.
    fn rates(&self) -> Option<(u64, u64)> {
        let length: Duration = self.0.iter().map(|it| it.length).sum();
        let sending: Duration = self.0.iter().map(|it| it.length * it.sources.max(1) as u32).sum();
        let bytes: u64 = self.0.iter().map(|it| it.bytes).sum();
        let per_sec = |time: Duration| (u128::from(bytes) * 1_000 / time.as_millis()).max(1) as u64;
        (length >= MIN_RATE_WINDOW && bytes > 0).then(|| (per_sec(length), per_sec(sending)))
    }
}

impl CopyTracker {
    pub(super) fn is_idle(&self) -> bool {
        self.pending.is_empty() && self.failures.is_empty()
    }

    /// Records that the leader has given up a target of a volume with these `members`.
    pub(super) fn note_failure(
        &mut self,
        id: VolumeId,
        target: ServerId,
        members: Vec<ServerId>,
        now: BootTime,
    ) {
        let count = self.failures.get(&id).map_or(0, |earlier| earlier.count) + 1;
        self.failures.insert(id, Failures { count, target, at: now, members });
    }

    /// Records what the volumes need now. A missing replica may wait for `repair_delay`.
    pub(super) fn observe(
        &mut self,
        needs: BTreeMap<VolumeId, Need>,
        members_of: impl Fn(VolumeId) -> Vec<ServerId>,
        repair_delay: Duration,
        now: BootTime,
    ) {
        self.failures.retain(|id, failures| {
            needs.contains_key(id)
                || (now.since(failures.at) < FAILURE_MEMORY && failures.members == members_of(*id))
        });
        let sources = [0, 1].map(|kind| self.sources(kind).count());
        let mut earlier = std::mem::take(&mut self.pending);
        let mut copied_bytes = [0, 0];
        for (id, need) in needs {
            let volume = if let Some(mut volume) = earlier.remove(&id) {
                let before = volume.bytes_left();
                if volume.update(need, repair_delay, now) {
                    self.advanced_at = now;
                    for (kind, left) in volume.bytes_left().into_iter().enumerate() {
                        copied_bytes[kind] += before[kind].saturating_sub(left);
                    }
                }
                volume
            } else {
                let waits = need.repairs.copies > 0 && need.target.is_none();
                let advanced_at = if waits { now.plus(repair_delay) } else { now };
                let done_bytes = need.done_bytes.unwrap_or(0);
                PendingVolume { need, done_bytes, advanced_at, setbacks: 0 }
            };
            self.pending.insert(id, volume);
        }
        for ended in earlier.values() {
            self.advanced_at = now;
            for (kind, left) in ended.bytes_left().into_iter().enumerate() {
                copied_bytes[kind] += left;
            }
        }
        let length = now.since(std::mem::replace(&mut self.observed_at, now));
        for (kind, meter) in self.meters.iter_mut().enumerate() {
            if self.pending.values().any(|volume| volume.copies()[kind] > 0) {
                meter.add(Sample { length, bytes: copied_bytes[kind], sources: sources[kind] });
            } else {
                *meter = Meter::default();
            }
        }
    }

    /// The servers that send a copy of this kind.
    fn sources(&self, kind: usize) -> impl Iterator<Item = ServerId> + use<> {
        let running = self
            .pending
            .values()
            .filter(|volume| volume.copies()[kind] > 0 && volume.need.target.is_some());
        running.filter_map(|volume| volume.need.source).collect::<BTreeSet<_>>().into_iter()
    }

    /// Whether a copy has not advanced for too long. A volume may wait for its turn while another
    /// copy runs, because that one is judged itself.
    fn is_stalled(&self, volume: &PendingVolume, is_any_running: bool, now: BootTime) -> bool {
        if volume.need.target.is_some() {
            now.since(volume.advanced_at) >= stall_limit(volume.done_bytes)
        } else {
            !is_any_running && now.since(volume.advanced_at.max(self.advanced_at)) >= STALL_LIMIT
        }
    }

    /// The volumes whose copies have failed, lost what they had, or stalled.
    pub(super) fn troubles(&self, now: BootTime) -> BTreeMap<VolumeId, CopyTrouble> {
        let mut troubles = BTreeMap::<VolumeId, CopyTrouble>::new();
        let is_any_running = self.pending.values().any(|volume| volume.need.target.is_some());
        for (id, volume) in &self.pending {
            let is_stalled = self.is_stalled(volume, is_any_running, now);
            if is_stalled || volume.setbacks > 0 {
                let PendingVolume { need, setbacks, .. } = volume;
                let trouble = CopyTrouble {
                    target: need.target,
                    failures: 0,
                    setbacks: *setbacks,
                    is_stalled,
                    shard_error: need.shard_error.clone(),
                };
                troubles.insert(*id, trouble);
            }
        }
        for (id, failures) in &self.failures {
            let trouble = troubles.entry(*id).or_default();
            trouble.failures = failures.count;
            trouble.target = Some(failures.target);
        }
        troubles
    }

    /// `is_blocked` says whether a volume's copy needs an operator.
    pub(super) fn figures(&self, is_blocked: impl Fn(VolumeId) -> bool) -> PendingCopies {
        let [repairs, moves] = [0, 1].map(|kind| {
            let mut figures = CopyFigures::default();
            let mut by_source = BTreeMap::<Option<ServerId>, u64>::new();
            let mut can_end = true;
            for (id, volume) in self.pending.iter().filter(|(_, it)| it.copies()[kind] > 0) {
                figures.copies += volume.copies()[kind];
                figures.bytes_left += volume.bytes_left()[kind];
                *by_source.entry(volume.need.source).or_default() += volume.bytes_left()[kind];
                can_end &= !volume.need.is_deferred && !is_blocked(*id);
            }
            if let Some((of_all, of_one)) = self.meters[kind].rates() {
                // The server with the most to send may go on alone after the others have finished.
                let most_bytes = by_source.into_values().max().unwrap_or(0);
                let secs = figures.bytes_left.div_ceil(of_all).max(most_bytes.div_ceil(of_one));
                figures.bytes_per_sec = Some(of_all);
                figures.secs_left = can_end.then_some(secs.max(1));
            }
            figures
        });
        PendingCopies { repairs, moves }
    }
}
