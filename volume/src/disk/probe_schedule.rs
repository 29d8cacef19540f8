//! Decides which volumes or shards have their paths checked next.
//!
//! Removing, moving or replacing a file changes its directory's modification time. So each turn
//! looks only at the directories, and everything in one that has changed is probed. A slow round
//! over all files finds what that misses, such as a file that was overwritten in place.

use std::{
    collections::{BTreeSet, VecDeque},
    sync::Arc,
    time::Duration,
};

use dulse_shared::clock::BootTime;

use super::{DataDir, FileStamp};

/// The duration of the slow round.
const ROUND: Duration = Duration::from_secs(60);
/// The least that the slow round probes in a turn, so that a small server completes it in seconds.
const MIN_PER_TURN: usize = 4;

/// The schedule for the files of several directories, which are identified by keys of type `K`.
#[derive(Debug)]
pub(crate) struct ProbeSchedule<K> {
    dirs: Vec<WatchedDir>,
    /// The limit on the probes of a turn, for changed directories and for the slow round each.
    max_per_turn: usize,
    /// The keys in changed directories that are still to be probed.
    suspects: VecDeque<K>,
    /// The keys that the slow round has yet to probe.
    round: VecDeque<K>,
    round_len: usize,
    retries: Vec<K>,
    last_turn: Option<BootTime>,
}

#[derive(Debug)]
struct WatchedDir {
    dir: Arc<DataDir>,
    /// The directory's stamp at the last turn. `None` if it could not be read.
    stamp: Option<FileStamp>,
    /// Set while the directory's files are to be probed: the time from which every further change
    /// gets a new modification time. Probes are repeated until they have begun after it.
    settles_at: Option<BootTime>,
}

impl WatchedDir {
    fn look(&mut self, now: BootTime) {
        // A second call that hangs on this disk would stop the upkeep of the others.
        if self.dir.liveness().progress().is_blocked() {
            return;
        }
        let stamp = self.dir.files().stamp(self.dir.path()).ok().flatten();
        if std::mem::replace(&mut self.stamp, stamp) != stamp {
            self.settles_at = Some(now.plus(stamp.map_or(Duration::ZERO, FileStamp::granularity)));
        }
    }
}

impl<K: Copy + Ord> ProbeSchedule<K> {
    pub(crate) fn new(dirs: &[Arc<DataDir>], max_per_turn: usize) -> Self {
        let watch =
            |dir: &Arc<DataDir>| WatchedDir { dir: dir.clone(), stamp: None, settles_at: None };
        Self {
            dirs: dirs.iter().map(watch).collect(),
            max_per_turn,
            suspects: VecDeque::new(),
            round: VecDeque::new(),
            round_len: 0,
            retries: Vec::new(),
            last_turn: None,
        }
    }

    pub(crate) fn last_turn(&self) -> Option<BootTime> {
        self.last_turn
    }

    /// Returns the keys to probe now. `keys_in` lists those of a directory. Blocks on the disks.
    pub(crate) fn turn(
        &mut self,
        now: BootTime,
        keys_in: impl Fn(&DataDir) -> Vec<K>,
    ) -> BTreeSet<K> {
        self.dirs.iter_mut().for_each(|watched| watched.look(now));
        if self.suspects.is_empty() {
            for watched in self.dirs.iter_mut().filter(|watched| watched.settles_at.is_some()) {
                self.suspects.extend(keys_in(&watched.dir));
                watched.settles_at.take_if(|at| *at <= now);
            }
        }
        if self.round.is_empty() {
            self.round.extend(self.dirs.iter().flat_map(|watched| keys_in(&watched.dir)));
            self.round_len = self.round.len();
        }
        let elapsed = self.last_turn.replace(now).map_or(Duration::ZERO, |last| now.since(last));
        let share = (self.round_len as u128 * elapsed.as_millis()).div_ceil(ROUND.as_millis());
        let share = usize::try_from(share).unwrap_or(usize::MAX).max(MIN_PER_TURN);
        let from_round = share.min(self.max_per_turn).min(self.round.len());
        let from_suspects = self.max_per_turn.min(self.suspects.len());
        let suspects = self.suspects.drain(..from_suspects);
        suspects.chain(self.round.drain(..from_round)).chain(self.retries.drain(..)).collect()
    }

    /// Adds a key that could not be probed to the next turn.
    pub(crate) fn retry(&mut self, key: K) {
        self.retries.push(key);
    }
}

#[cfg(test)]
mod tests {
    use std::{
        fs::File,
        time::{Duration, UNIX_EPOCH},
    };

    use super::*;
    use crate::{
        config::DirConfig,
        disk::{Disk, RealDisk, open_data_dirs},
    };

    const TURN: Duration = Duration::from_millis(500);
    const KEYS_PER_DIR: u32 = 600;

    /// Two directories, with the keys from 0 and from 1,000.
    struct Rig {
        temp: tempfile::TempDir,
        schedule: ProbeSchedule<u32>,
        now: BootTime,
    }

    impl Rig {
        fn settled(max_per_turn: usize) -> Self {
            let temp = tempfile::tempdir().unwrap();
            let configs = ["a", "b"].map(|name| DirConfig::at(temp.path().join(name)));
            let dirs = open_data_dirs(&(Arc::new(RealDisk) as Arc<dyn Disk>), &configs).unwrap();
            let dirs: Vec<_> = dirs.into_iter().map(Arc::new).collect();
            let schedule = ProbeSchedule::new(&dirs, max_per_turn);
            let mut rig = Self { temp, schedule, now: BootTime::default() };
            rig.turns(130);
            rig
        }

        fn turn(&mut self) -> BTreeSet<u32> {
            self.now = self.now.plus(TURN);
            self.schedule.turn(self.now, |dir| {
                let first = if dir.path().ends_with("a") { 0 } else { 1_000 };
                (first..first + KEYS_PER_DIR).collect()
            })
        }

        fn turns(&mut self, count: usize) -> Vec<u32> {
            (0..count).flat_map(|_| self.turn()).collect()
        }

        fn set_modified(&self, name: &str, since_1970: Duration) {
            let dir = File::open(self.temp.path().join(name)).unwrap();
            dir.set_modified(UNIX_EPOCH + since_1970).unwrap();
        }

        /// The number of consecutive turns that probe all of the second directory.
        fn full_turns(&mut self) -> usize {
            (0..20).take_while(|_| self.turn().range(1_000..).count() == 600).count()
        }
    }

    #[test]
    fn unchanged_directories_have_each_file_probed_once_a_minute() {
        let mut probed = Rig::settled(1_000).turns(120);
        probed.sort_unstable();
        assert_eq!(probed, (0..600).chain(1_000..1_600).collect::<Vec<_>>());
    }

    #[test]
    fn a_changed_directory_is_probed_until_its_modification_time_must_change_again() {
        let mut rig = Rig::settled(1_000);
        rig.set_modified("b", Duration::from_millis(1_500));
        assert_eq!(rig.full_turns(), 2);
        rig.set_modified("b", Duration::from_secs(2));
        assert_eq!(rig.full_turns(), 6, "this file system may count in steps of two seconds");
    }

    #[test]
    fn a_directory_that_keeps_changing_starves_no_file() {
        let mut rig = Rig::settled(200);
        let mut probed = BTreeSet::new();
        for turn in 0..3 {
            rig.set_modified("b", Duration::from_millis(1_001 + turn));
            probed.extend(rig.turn());
        }
        assert_eq!(probed.range(1_000..).count(), 600);
    }

    #[test]
    fn a_file_that_could_not_be_probed_is_in_the_next_turn() {
        let mut rig = Rig::settled(1_000);
        rig.schedule.retry(5_000);
        assert!(rig.turn().contains(&5_000));
        assert!(!rig.turn().contains(&5_000));
    }
}
