//! Follows the space of removed files until the file system reports it as free. Pure.
//!
//! ZFS and Btrfs report it up to half a minute late, and never while a snapshot has the file.

use std::{sync::Weak, time::Duration};

use dulse_shared::clock::BootTime;

use super::file::VolumeFile;

/// How long a file system may take to report freed space.
const MAX_LAG: Duration = Duration::from_secs(60);
/// How long ZFS may take to report written bytes: two of its transaction groups.
const WRITE_LAG: Duration = Duration::from_secs(10);
/// How long Btrfs may take to report synced bytes: its commit interval, with a margin.
const COMMIT_LAG: Duration = Duration::from_secs(35);
/// How long automatic vacuums pause after one that has freed nothing. The next one tests again.
const RETAINED_PAUSE: Duration = Duration::from_secs(24 * 3600);

/// The free space, corrected for what this process has written and purged. It changes only with what
/// else happens to the disk.
pub(super) type Level = i128;

/// The bytes of purged trash that count as free, although no measurement has shown them yet.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct PurgeCredit {
    bytes: u64,
    /// The level once all of them show.
    target: Level,
    since: Option<BootTime>,
}

impl PurgeCredit {
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Takes a measurement that follows one at level `before`, and a purge of `purged_bytes`.
    pub(super) fn update(&mut self, before: Level, purged_bytes: u64, now: Level) {
        if purged_bytes > 0 {
            self.target = before + Level::from(self.bytes);
        }
        let missing_bytes = u64::try_from(self.target - now).unwrap_or(0);
        self.bytes = self.bytes.saturating_add(purged_bytes).min(missing_bytes);
        self.since = self.since.filter(|_| self.bytes > 0);
    }

    pub(super) fn tick(&mut self, now: BootTime) {
        if self.bytes > 0 && now.since(*self.since.get_or_insert(now)) >= MAX_LAG {
            *self = Self::default();
        }
    }
}

/// What the last vacuum on a file system with snapshots has freed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum VacuumYield {
    /// Nothing speaks against another vacuum.
    #[default]
    Freed,
    Awaited,
    /// The old file's space did not come back, so a further vacuum would only take more.
    Retained,
}

/// Waits for the space of the file that a vacuum has replaced.
#[derive(Debug)]
pub(super) struct VacuumWatch {
    target: Level,
    /// A download may keep the old file open for long.
    old_file: Weak<dyn VolumeFile>,
    began_at: Option<BootTime>,
    closed_at: Option<BootTime>,
    /// Since when the level has been at its target, and the bytes that had been written by then.
    recovery: Option<(BootTime, i128)>,
}

impl VacuumWatch {
    /// The vacuum began at level `before`. It counts as useful once half of what it wrote is back.
    pub(super) fn new(before: Level, written_bytes: u64, old_file: Weak<dyn VolumeFile>) -> Self {
        Self {
            target: before + Level::from(written_bytes / 2),
            old_file,
            began_at: None,
            closed_at: None,
            recovery: None,
        }
    }

    /// `written_bytes` is the part of `level` that stands for this process's writes.
    pub(super) fn judge(
        &mut self,
        level: Level,
        written_bytes: i128,
        now: BootTime,
    ) -> VacuumYield {
        if self.old_file.strong_count() > 0 {
            // A slow download says nothing about snapshots, and must not hold up other vacuums.
            let is_late = now.since(*self.began_at.get_or_insert(now)) >= MAX_LAG;
            return if is_late { VacuumYield::Freed } else { VacuumYield::Awaited };
        }
        match now.since(*self.closed_at.get_or_insert(now)) {
            age if age < WRITE_LAG => VacuumYield::Awaited,
            age if age < MAX_LAG && level >= self.target => VacuumYield::Freed,
            age if age < MAX_LAG => VacuumYield::Awaited,
            age if age >= RETAINED_PAUSE => VacuumYield::Freed,
            _ if self.has_recovered(level, written_bytes, now) => VacuumYield::Freed,
            _ => VacuumYield::Retained,
        }
    }

    /// Whether the level is at its target without the latest writes, which raise it until the file system
    /// reports them.
    fn has_recovered(&mut self, level: Level, written_bytes: i128, now: BootTime) -> bool {
        if level < self.target {
            self.recovery = None;
            return false;
        }
        self.recovery.get_or_insert((now, written_bytes));
        let settled = self.recovery.take_if(|(since, _)| now.since(*since) >= COMMIT_LAG);
        settled.is_some_and(|(_, reported)| level - (written_bytes - reported) >= self.target)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::{VacuumYield::*, *};
    use crate::disk::NoFile;

    fn at(secs: u64) -> BootTime {
        BootTime::default().plus(Duration::from_secs(secs))
    }

    #[test]
    fn a_vacuum_is_judged_only_once_its_old_file_is_closed_and_the_free_space_has_settled() {
        let old_file: Arc<dyn VolumeFile> = Arc::new(NoFile);
        let mut watch = VacuumWatch::new(1_000, 200, Arc::downgrade(&old_file));
        assert_eq!(watch.judge(1_000, 0, at(500)), Awaited);
        drop(old_file);
        // ZFS does not show the new file at first.
        let levels = [(600, 1_200), (615, 1_000), (660, 1_010), (9_000, 1_220), (9_035, 1_220)];
        let judged = levels.map(|(secs, level)| watch.judge(level, 0, at(secs)));
        assert_eq!(judged, [Awaited, Awaited, Retained, Retained, Freed]);
    }

    #[test]
    fn uploads_that_the_file_system_reports_late_end_no_pause() {
        let mut watch = VacuumWatch::new(1_000, 200, Weak::<NoFile>::new());
        watch.judge(1_000, 0, at(0));
        for secs in 60..600 {
            assert_eq!(watch.judge(1_300, i128::from(secs) * 10, at(secs)), Retained);
        }
    }

    #[test]
    fn a_long_download_holds_up_no_vacuum() {
        let old_file: Arc<dyn VolumeFile> = Arc::new(NoFile);
        let mut watch = VacuumWatch::new(1_000, 200, Arc::downgrade(&old_file));
        assert_eq!(
            [0, 59, 60].map(|secs| watch.judge(1_000, 0, at(secs))),
            [Awaited, Awaited, Freed]
        );
    }
}
