//! Seeded histories of a cluster and its backup. Every listed generation is served and restored as it was, and no
//! file is left that no generation names.

mod directory;
mod partial;
mod store;

use std::{
    fs,
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::UNIX_EPOCH,
};

use dulse_backup::directory::{AllGenerations, BackupDir};
use rand::{
    RngExt, SeedableRng,
    rngs::StdRng,
    seq::{IndexedRandom, SliceRandom},
};

use self::{directory::Directory, store::Store};
use super::{
    commands::{administer, run_by, succeeds},
    crashes::crash_states,
    serving::Served,
    traced_disk::materialize,
};
use crate::{
    capacity::mount_point,
    harness::Server,
    process::{program, run},
    strace::can_trace,
};

/// An event other than a write or delete. A history has each of them, in an order that its seed
/// determines.
#[derive(Clone, Copy, Debug)]
enum Event {
    Vacuum,
    Encode,
    ReplaceServer,
    ExpireVolume,
    Prune,
    Forget,
    FullDisk,
    ReadBesideRuns,
    Kill,
}

const EVENTS: [Event; 10] = [
    Event::Vacuum,
    Event::Encode,
    Event::ReplaceServer,
    Event::ExpireVolume,
    Event::Prune,
    Event::Forget,
    Event::FullDisk,
    Event::ReadBesideRuns,
    Event::Kill,
    Event::Kill,
];

/// Runs on a disk without space, fills the rest of it, forgets a generation, and copies the result back.
const ON_A_FULL_DISK: &str = r#"set -e
    mount -t tmpfs -o size=$(($(du -sk "$1" | cut -f1) + 512))k dulse-test "$2"
    cp -a "$1" "$2/backup"
    if "$0" backup create --keep-last=1 "$2/backup"; then exit 1; fi
    if cat /dev/zero >"$2/filler"; then exit 1; fi
    [ -z "$3" ] || "$0" backup generations "$2/backup" --forget "$3"
    rm -r "$1"
    cp -a "$2/backup" "$1""#;

struct History {
    random: StdRng,
    store: Store,
    directory: Directory,
}

impl History {
    fn play(seed: u64) {
        let mut history = Self {
            random: StdRng::seed_from_u64(seed),
            store: Store::start(),
            directory: Directory::new(),
        };
        history.back_up("");
        let mut events = EVENTS;
        events.shuffle(&mut history.random);
        for event in events {
            println!("seed {seed}: {event:?}");
            history.apply(event);
            history.directory.assert_one_is_served(&mut history.random);
        }
        history.directory.assert_all_are_served_and_restored(&history.store.root);
    }

    fn apply(&mut self, event: Event) {
        match event {
            Event::Vacuum => self.store.overwrite_and_vacuum(&mut self.random),
            Event::Encode => self.store.encode(),
            Event::ReplaceServer => self.store.replace_a_server(),
            Event::ExpireVolume => self.expire_volume(),
            Event::Prune => {
                self.store.delete_volume_of("collection=temporary");
                return self.back_up(" --prune");
            }
            Event::Forget => self.forget(),
            Event::FullDisk => self.run_on_a_full_disk(),
            Event::ReadBesideRuns => self.read_beside_runs(),
            Event::Kill => self.kill_at_each_step(),
        }
        self.back_up("");
    }

    fn server(&self) -> &Server {
        &self.store.server
    }

    /// The flags of a run, which often leave the retention to the directory.
    fn retention_flags(&mut self) -> String {
        if self.directory.is_empty() || self.random.random_bool(0.3) {
            self.directory.keep_last = self.random.random_range(2..=4);
            format!(" --keep-last={} --keep-daily=0 --keep-monthly=0", self.directory.keep_last)
        } else {
            String::new()
        }
    }

    fn back_up(&mut self, flags: &str) {
        self.store.change(&mut self.random);
        let words = format!("backup create{}{flags}", self.retention_flags());
        succeeds(self.server(), &words, &self.directory.path());
        self.directory.add_complete(self.store.contents.clone());
        self.directory.assert_as_expected();
        self.directory.assert_nothing_is_left_over();
    }

    /// The cluster drops a volume whose TTL has passed, and then so does the backup.
    fn expire_volume(&mut self) {
        let volume = self.store.delete_volume_of("ttl=1d");
        let dat = self.directory.path().join(format!("{volume}.dat"));
        fs::File::open(&dat).unwrap().set_modified(UNIX_EPOCH).unwrap();
        self.back_up("");
        assert!(!dat.exists());
    }

    fn forget(&mut self) {
        let Some(number) = self.directory.older().choose(&mut self.random).copied() else { return };
        let words = format!("backup generations --forget={number}");
        succeeds(self.server(), &words, &self.directory.path());
        self.directory.forget(number);
        self.directory.assert_as_expected();
    }

    fn run_on_a_full_disk(&mut self) {
        let Some(disk) = mount_point() else { return };
        self.store.change(&mut self.random);
        let forgotten = self.directory.older().first().copied();
        let mut shell = run_by(self.server(), "unshare");
        shell.args(["--mount", "sh", "-c", ON_A_FULL_DISK]).arg(program());
        shell.arg(self.directory.path()).arg(disk.path());
        let done = run(shell.arg(forgotten.map(|number| number.to_string()).unwrap_or_default()));
        let errors = String::from_utf8_lossy(&done.stderr);
        assert!(done.status.success() && errors.contains("does not fit"), "{done:?}");
        forgotten.into_iter().for_each(|number| self.directory.forget(number));
        self.directory.assert_as_expected();
    }

    /// One reader keeps serving a generation that expires, and another keeps opening all generations.
    fn read_beside_runs(&mut self) {
        let path = self.directory.path();
        let served = Served::start(&path, None);
        let contents = self.store.contents.clone();
        let is_done = AtomicBool::new(false);
        thread::scope(|scope| {
            let runs = scope.spawn(|| {
                let _stops_the_reader = SetOnDrop(&is_done);
                self.store.overwrite_and_vacuum(&mut self.random);
                let served_generation = self.directory.latest();
                while self.directory.has(served_generation) {
                    self.back_up("");
                }
            });
            while !is_done.load(Ordering::Relaxed) {
                let (mismatches, _) = AllGenerations::open(&path).unwrap().verify(drop);
                let errors: Vec<_> = mismatches.iter().map(|mismatch| &mismatch.error).collect();
                assert!(errors.is_empty(), "{errors:?}");
            }
            runs.join().unwrap();
        });
        contents.assert_served_by(&served);
    }

    /// Checks every state in which a kill or a power loss could leave a run, and goes on from one of them.
    fn kill_at_each_step(&mut self) {
        if !can_trace() {
            return;
        }
        self.store.change(&mut self.random);
        administer(self.server(), "volume vacuum --garbage-threshold=0");
        let words = format!("backup create --keep-last={}", self.directory.keep_last);
        let before = self.directory.generations();
        let states = crash_states(self.server(), &words, &self.directory.path());
        self.directory.add_complete(self.store.contents.clone());
        let outcomes = [before, self.directory.generations()];
        let mut crashes = [Vec::new(), Vec::new()];
        for state in &states {
            let crashed = materialize(state);
            let found = directory::read_all(crashed.path());
            let outcome = outcomes.iter().position(|it| directory::have_bytes(it, &found));
            let outcome = outcome.unwrap_or_else(|| panic!("a mixture after {:?}", state.keys()));
            drop(BackupDir::open(crashed.path()).unwrap());
            assert!(directory::read_all(crashed.path()) == found, "replaying {:?}", state.keys());
            crashes[outcome].push(state);
        }
        assert!(crashes.iter().all(|states| states.len() > 3), "{}", states.len());
        let outcome = self.random.random_range(0..2);
        let state = crashes[outcome].choose(&mut self.random).unwrap();
        self.directory.replace(materialize(state), outcomes[outcome].clone());
    }
}

struct SetOnDrop<'a>(&'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_every_generation_of_a_history_is_served_and_restored_as_it_was() {
    let seed = std::env::var("DULSE_BACKUP_SEED").map_or(1, |seed| seed.parse().unwrap());
    History::play(seed);
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_every_generation_of_many_histories_is_served_and_restored_as_it_was() {
    (2..12).for_each(History::play);
}
