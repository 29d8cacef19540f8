//! Decides which volume is vacuumed next. Pure.
//!
//! The less headroom a directory has, the less garbage it tolerates. A full directory eventually
//! reclaims all garbage, but slowly where the yield is low, because a full disk must not rewrite a
//! volume for every deleted file.

use std::time::Duration;

use dulse_shared::{clock::BootTime, id::VolumeId};

/// The default garbage ratio above which a volume is vacuumed.
pub(super) const DEFAULT_THRESHOLD: f64 = 0.3;
/// The lowest garbage ratio to which a lack of headroom reduces the threshold. At this ratio, a
/// vacuum copies 19 bytes to free one.
const LOWEST_THRESHOLD: f64 = 0.05;
/// The headroom below which a directory counts as full, so that garbage under the threshold is
/// reclaimed too.
const FULL_HEADROOM: f64 = 0.25;
/// The average rate at which a full directory copies volumes to reclaim garbage under the
/// threshold.
const TRICKLE_BYTES_PER_SEC: u64 = 2 << 20;
/// The minimum garbage for an automatic vacuum, unless volumes are small or space is short.
const MIN_GARBAGE_BYTES: u64 = 4 << 20;
/// The size of a file system block. Less garbage than this frees no space.
const BLOCK_BYTES: u64 = 4 << 10;
/// The pause after a volume's vacuum, successful or not: deletes tend to continue, and the cause of
/// a failure usually persists.
const REST: Duration = Duration::from_secs(15 * 60);
/// The pause after a volume's successful vacuum when space is short.
const REST_WHEN_SHORT: Duration = Duration::from_secs(5);
const RETRY_WHEN_SHORT: Duration = Duration::from_secs(30);

/// How far a directory is from refusing new data, from 0 to 1. It is 0 when the directory refuses
/// data, and 1 when it has at least another reserve's or volume's worth of space.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) struct Headroom(f64);

impl Headroom {
    pub(super) const AMPLE: Self = Self(1.0);

    #[expect(clippy::cast_precision_loss, reason = "a ratio")]
    pub(super) fn of(left_bytes: u64, ample_bytes: u64) -> Self {
        if left_bytes >= ample_bytes {
            return Self::AMPLE;
        }
        Self(left_bytes as f64 / ample_bytes as f64)
    }

    pub(super) fn min(self, other: Self) -> Self {
        Self(self.0.min(other.0))
    }

    pub(super) fn is_short(self) -> bool {
        self.0 < 1.0
    }
}

/// The facts about a volume that decide when it is vacuumed.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) struct Candidate {
    pub(super) volume: VolumeId,
    pub(super) size_bytes: u64,
    pub(super) garbage_bytes: u64,
    pub(super) headroom: Headroom,
    /// Whether the disk has enough free space to vacuum this volume.
    pub(super) fits: bool,
    /// When the volume's last vacuum ended. `None` if there was none in this run of the server.
    pub(super) vacuumed_at: Option<BootTime>,
    pub(super) has_failed: bool,
}

/// Whether a volume's ratio of garbage to size exceeds `threshold`.
pub(super) fn is_above(garbage_bytes: u64, size_bytes: u64, threshold: f64) -> bool {
    garbage_bytes > 0 && ratio(garbage_bytes, size_bytes) > threshold
}

#[expect(clippy::cast_precision_loss, reason = "a ratio")]
fn ratio(garbage_bytes: u64, size_bytes: u64) -> f64 {
    garbage_bytes as f64 / size_bytes.max(1) as f64
}

impl Candidate {
    /// Whether the volume's garbage ratio exceeds `threshold`, after that is lowered for a lack of
    /// headroom.
    pub(super) fn has_garbage(&self, threshold: f64) -> bool {
        let lowered = (threshold * self.headroom.0).max(LOWEST_THRESHOLD).min(threshold);
        is_above(self.garbage_bytes, self.size_bytes, lowered)
    }

    fn has_rested(&self, now: BootTime) -> bool {
        let rest = match (self.headroom.is_short(), self.has_failed) {
            (false, _) => REST,
            (true, false) => REST_WHEN_SHORT,
            (true, true) => RETRY_WHEN_SHORT,
        };
        self.vacuumed_at.is_none_or(|at| now.since(at) >= rest)
    }

    /// The pause after [`trickle`] has chosen this volume, which keeps the average copy rate within
    /// its limit.
    pub(super) fn trickle_pause(&self) -> Duration {
        let live_bytes = self.size_bytes.saturating_sub(self.garbage_bytes);
        Duration::from_secs(live_bytes / TRICKLE_BYTES_PER_SEC)
    }
}

/// Picks the volume with the most garbage among those that are due at `now`. A volume without
/// enough free space for its vacuum comes last, and is due only above the unreduced threshold. Its
/// failure then alerts the operator.
pub(super) fn due(
    candidates: &[Candidate],
    threshold: f64,
    volume_size_limit_bytes: u64,
    now: BootTime,
) -> Option<VolumeId> {
    let is_due = |candidate: &&Candidate| {
        let Candidate { garbage_bytes, size_bytes, .. } = **candidate;
        let min_bytes = if candidate.headroom.is_short() {
            BLOCK_BYTES
        } else {
            (volume_size_limit_bytes / 8).clamp(BLOCK_BYTES, MIN_GARBAGE_BYTES)
        };
        let has_garbage = if candidate.fits {
            candidate.has_garbage(threshold)
        } else {
            is_above(garbage_bytes, size_bytes, threshold)
        };
        has_garbage && garbage_bytes >= min_bytes && candidate.has_rested(now)
    };
    let due = candidates.iter().filter(is_due);
    due.max_by_key(|candidate| (candidate.fits, candidate.garbage_bytes)).map(|it| it.volume)
}

/// Picks the volume with the highest garbage ratio in a full directory, even below the threshold.
/// It is used when no vacuum is due.
pub(super) fn trickle(candidates: &[Candidate], now: BootTime) -> Option<&Candidate> {
    let is_eligible = |candidate: &&Candidate| {
        candidate.headroom.0 < FULL_HEADROOM
            && candidate.fits
            && candidate.garbage_bytes >= BLOCK_BYTES
            && candidate.has_rested(now)
    };
    let reward = |candidate: &Candidate| ratio(candidate.garbage_bytes, candidate.size_bytes);
    candidates.iter().filter(is_eligible).max_by(|a, b| reward(a).total_cmp(&reward(b)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MB: u64 = 1 << 20;
    const NOW_SECS: u64 = 10_000;

    fn at(secs: u64) -> BootTime {
        BootTime::default().plus(Duration::from_secs(secs))
    }

    fn volume(id: u32, size_mb: u64, garbage_mb: u64) -> Candidate {
        Candidate {
            volume: VolumeId::new(id).unwrap(),
            size_bytes: size_mb * MB,
            garbage_bytes: garbage_mb * MB,
            headroom: Headroom::AMPLE,
            fits: true,
            vacuumed_at: None,
            has_failed: false,
        }
    }

    fn with_headroom(percent: u64, candidate: Candidate) -> Candidate {
        Candidate { headroom: Headroom::of(percent, 100), ..candidate }
    }

    fn due_of(candidates: &[Candidate], threshold: f64) -> Option<u32> {
        due(candidates, threshold, 30 << 30, at(NOW_SECS)).map(VolumeId::as_u32)
    }

    #[test]
    fn the_volume_with_the_most_garbage_above_the_threshold_is_due() {
        let volumes = [volume(1, 100, 31), volume(2, 1000, 301), volume(3, 10_000, 3000)];
        assert_eq!(due_of(&volumes, 0.3), Some(2));
        assert_eq!(due_of(&volumes, 0.29), Some(3));
        assert_eq!(due_of(&volumes, 0.5), None);
    }

    #[test]
    fn little_garbage_is_left_alone_unless_volumes_are_small_or_space_is_short() {
        assert_eq!(due_of(&[volume(1, 8, 3)], 0.3), None);
        assert_eq!(due_of(&[volume(1, 8, 4)], 0.3), Some(1));
        assert!(due(&[volume(1, 8, 3)], 0.3, 8 * MB, at(NOW_SECS)).is_some());
        assert_eq!(due_of(&[with_headroom(99, volume(1, 8, 3))], 0.3), Some(1));
    }

    #[test]
    fn a_volume_rests_after_a_vacuum_and_briefly_where_space_is_short() {
        for (headroom, has_failed, rest_secs) in [(100, false, 900), (0, false, 5), (0, true, 30)] {
            let rested = |secs| Candidate {
                vacuumed_at: Some(at(NOW_SECS - secs)),
                has_failed,
                ..with_headroom(headroom, volume(1, 9, 9))
            };
            assert_eq!(due_of(&[rested(rest_secs - 1)], 0.3), None);
            assert_eq!(due_of(&[rested(rest_secs)], 0.3), Some(1));
        }
    }

    #[test]
    fn the_threshold_falls_with_the_headroom() {
        for (headroom, least_due_mb) in [(100, 301), (50, 151), (0, 51)] {
            let with_garbage = |mb| [with_headroom(headroom, volume(1, 1000, mb))];
            assert_eq!(due_of(&with_garbage(least_due_mb - 2), 0.3), None);
            assert_eq!(due_of(&with_garbage(least_due_mb), 0.3), Some(1));
        }
    }

    #[test]
    fn a_volume_that_fits_goes_before_one_with_more_garbage() {
        let large = |mb| Candidate { fits: false, ..with_headroom(0, volume(1, 1000, mb)) };
        assert_eq!(due_of(&[large(400), with_headroom(0, volume(2, 10, 1))], 0.3), Some(2));
        assert_eq!(due_of(&[large(400)], 0.3), Some(1));
        assert_eq!(due_of(&[large(200)], 0.3), None);
    }

    #[test]
    fn only_a_full_directory_reclaims_the_last_garbage_and_slowly() {
        let volumes = [volume(1, 1000, 2), volume(2, 201, 1), volume(3, 10, 0)];
        assert_eq!(trickle(&volumes.map(|it| with_headroom(25, it)), at(NOW_SECS)), None);
        let volumes = volumes.map(|it| with_headroom(24, it));
        let chosen = trickle(&volumes, at(NOW_SECS)).unwrap();
        assert_eq!((chosen.volume.as_u32(), chosen.trickle_pause().as_secs()), (2, 100));
    }
}
