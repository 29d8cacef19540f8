//! Seeded histories of weeks, in which floors rise: no honest upload is refused for its key, and no
//! deleted fid opens. The servers run in this process, so that the test can step their clock.

use std::{fs, path::Path, time::Duration};

use dulse_shared::{
    clock::Clock,
    id::{Fid, NeedleKey},
};
use dulse_volume::engine::log::sidecar::{Found, Sidecar};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tempfile::TempDir;

use super::{LIMIT, OWNER, OWNERS_PROXY};
use crate::{
    golden_expiring::Store,
    harness::{dulse, eventually, run},
    http::{Answer, get, runtime},
};

const HOUR: Duration = Duration::from_secs(3_600);
/// How long an assigned fid must stay usable.
const USABLE_FOR_SECS: u64 = 48 * 3_600;

struct History {
    rng: StdRng,
    clock: Clock,
    dir: TempDir,
    store: Store,
    /// The fids that are not used yet, each with the time of its assignment.
    assigned: Vec<(Fid, u64)>,
    live: Vec<Fid>,
    deleted: Vec<Fid>,
    /// The number of uploads that succeeded although the floor of their volume was above 0.
    uploads_above_a_floor: usize,
}

/// Starts servers that have run for long enough to trust their clock.
fn start(dir: &Path, clock: &Clock) -> Store {
    let store = runtime().block_on(Store::start_with_clocks(dir, clock.clone(), clock.clone()));
    clock.advance(HOUR);
    store
}

impl History {
    fn new(seed: u64) -> Self {
        let clock = Clock::manual(Clock::System.wall_ns());
        let dir = tempfile::tempdir().unwrap();
        let store = start(dir.path(), &clock);
        let (assigned, live, deleted, uploads_above_a_floor) = Default::default();
        let rng = StdRng::seed_from_u64(seed);
        Self { rng, clock, dir, store, assigned, live, deleted, uploads_above_a_floor }
    }

    /// Repeats a request while its volume or the master is not ready.
    fn definite(&self, send: impl Fn() -> Answer) -> Answer {
        eventually("a definite response", LIMIT, || {
            Some(send()).filter(|it| matches!(it.status, 200..300 | 403))
        })
    }

    fn upload(&self, fid: Fid, content: &str) -> Answer {
        self.definite(|| {
            OWNERS_PROXY.send("PUT", &format!("{}/{fid}", self.store.volume_url()), content)
        })
    }

    fn command(&self, words: &str) {
        let output =
            run(dulse().args(words.split(' ')).args(["--master", &self.store.master_address()]));
        assert!(output.status.success(), "{words}: {output:?}");
    }

    fn assign(&mut self) {
        let count = self.rng.random_range(1..4);
        let url = format!("{}/dir/assign?count={count}", self.store.master_url());
        let assigned = self.definite(|| OWNERS_PROXY.send("POST", &url, "")).json();
        let first: Fid = assigned["fid"].as_str().unwrap().parse().unwrap();
        let nth = |n| Fid { key: NeedleKey::new(first.key.as_u64() + n).unwrap(), ..first };
        self.assigned.extend((0..count).map(|n| (nth(n), self.clock.wall_secs())));
    }

    /// Uses some of the assigned fids, and those that could expire during the next step of the clock.
    fn use_fids(&mut self, next_step: Duration) {
        let then = self.clock.wall_secs() + next_step.as_secs();
        for (fid, at) in std::mem::take(&mut self.assigned) {
            if then - at < USABLE_FOR_SECS && self.rng.random_bool(0.7) {
                self.assigned.push((fid, at));
                continue;
            }
            // The second upload is a retry after a lost response.
            for expected in [201, 204] {
                let response = self.upload(fid, "photo");
                assert_eq!(response.status, expected, "{fid}: {}", response.text());
            }
            self.uploads_above_a_floor += usize::from(self.floor_of(fid) > 0);
            self.live.push(fid);
        }
    }

    fn submit(&mut self) {
        let url = format!("{}/submit", self.store.master_url());
        let stored = self.definite(|| OWNERS_PROXY.send("POST", &url, "photo"));
        assert_eq!(stored.status, 201, "{}", stored.text());
        self.live.push(stored.json()["fid"].as_str().unwrap().parse().unwrap());
    }

    /// Deletes the newest files, whose keys raise a floor the most, and vacuums.
    fn delete_and_vacuum(&mut self) {
        for fid in self.live.split_off(self.live.len().saturating_sub(3)) {
            let url = format!("{}/{fid}", self.store.volume_url());
            assert_eq!(self.definite(|| OWNER.send("DELETE", &url, "")).status, 202);
            self.deleted.push(fid);
        }
        self.command("volume vacuum --garbage-threshold=0");
        self.assert_closed();
    }

    fn assert_closed(&self) {
        for fid in &self.deleted {
            assert_eq!(self.upload(*fid, "spam").status, 403, "{fid}");
        }
    }

    fn floor_of(&self, fid: Fid) -> u64 {
        let bytes = fs::read(self.dir.path().join(format!("{}.dulse", fid.volume))).unwrap();
        let Found::Sidecar(sidecar) = Sidecar::decode(&bytes) else { panic!("an invalid sidecar") };
        sidecar.file.deleted.floor
    }

    /// Steps all clocks. Until its next heartbeat, the volume server takes its own for wrong.
    fn jump_ahead(&self, step: Duration) {
        self.clock.jump_ahead(step);
        eventually("the volume server hears the master's time", LIMIT, || {
            let metrics = get(&format!("{}/metrics", self.store.volume_url())).text();
            let line = metrics.lines().find(|it| it.starts_with("dulse_clock_difference"))?;
            (line.rsplit(' ').next()?.parse::<f64>().ok()? == 0.0).then_some(())
        });
    }

    /// A new leader assigns from another range of keys.
    fn restart(self) -> Self {
        runtime().block_on(self.store.stop());
        Self { store: start(self.dir.path(), &self.clock), ..self }
    }

    /// Continues in a new cluster, which is restored from a backup. Its volumes take no further files.
    fn restore(mut self) -> Self {
        self.use_fids(Duration::from_secs(USABLE_FOR_SECS));
        let backup = tempfile::tempdir().unwrap();
        self.command(&format!("backup create {}", backup.path().display()));
        runtime().block_on(self.store.stop());
        let dir = tempfile::tempdir().unwrap();
        let restored = Self { store: start(dir.path(), &self.clock), dir, ..self };
        restored.command(&format!("backup restore-cluster {}", backup.path().display()));
        restored
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_rising_floors_refuse_no_honest_upload_and_open_no_deleted_fid() {
    for seed in 0..2 {
        let mut history = History::new(seed);
        for round in 0..14 {
            let step = HOUR * history.rng.random_range(12..40);
            history.assign();
            history.submit();
            history.delete_and_vacuum();
            // A restart takes an hour.
            history.use_fids(step + HOUR);
            history.jump_ahead(step);
            history = match round {
                4 | 12 => history.restart(),
                8 => history.restore(),
                _ => history,
            };
        }
        assert!(
            history.uploads_above_a_floor > 3,
            "seed {seed}: {}",
            history.uploads_above_a_floor
        );
        runtime().block_on(history.store.stop());
    }
}
