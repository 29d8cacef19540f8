//! One seeded history in which the catalog is repeatedly rolled back and rebuilt while clients keep
//! working.
//!
//! No model of S3 can describe a catalog after a rollback, so a [`Ledger`] checks these histories
//! instead.

use std::{collections::BTreeMap, rc::Rc, sync::Arc, time::Duration};

use dulse_catalog::Commit;
use dulse_s3_store::{
    error::Result,
    metadata::{
        codec,
        keys::{self, ObjectPath, Table},
        rows::{Part, fids},
    },
};
use dulse_shared::wire::OUTDATED_KEY;
use futures_util::{FutureExt, future::LocalBoxFuture};
use rand::{
    RngExt,
    seq::{IndexedRandom, IteratorRandom},
};

use super::{
    invariants,
    ledger::{Ledger, Rows, Timeline},
    model::{Attributes, KEYS, Operation, Request, Response},
    requests::execute,
    scheduler::{GRACE, Process, Simulation, finish},
    world::Actor,
};
use crate::{rebuild::OnConflict, workers::quarantine};

const STEPS: usize = 24;
const MAX_CONCURRENT_REQUESTS: usize = 3;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Mode {
    Keep,
    Replace,
    RestoreNothing,
}

/// A request and its response. `None` if the task was not a request, or got no definite response.
type Answer = Option<(Request, Response)>;

struct Task {
    is_client: bool,
    future: LocalBoxFuture<'static, Answer>,
}

pub(super) struct Rebuilds {
    pub(super) cluster: Simulation,
    ledger: Ledger,
    /// Earlier states of the current catalog, oldest first.
    snapshots: Vec<(Rows, Timeline)>,
    fault_rate: u32,
    bodies: usize,
}

/// Runs a rebuild, and returns whether the catalog is still outdated.
async fn rebuild(process: Rc<Process>, mode: Mode) -> Result<bool> {
    let on_conflict = if mode == Mode::Replace { OnConflict::Replace } else { OnConflict::Keep };
    let restores_nothing = mode == Mode::RestoreNothing;
    let report = process.rebuild_with(on_conflict, |run| run.restores_nothing = restores_nothing);
    Ok(report.await?.is_outdated)
}

impl Rebuilds {
    pub(super) fn new(seed: u64) -> Self {
        let cluster = Simulation::new(seed);
        let fault_rate = *[0, 0, 20, 60].choose(&mut cluster.world().random).unwrap();
        let snapshots = vec![(cluster.world().catalog.snapshot(), Timeline::default())];
        Self { cluster, ledger: Ledger::new(fault_rate > 0), snapshots, fault_rate, bodies: 0 }
    }

    fn below(&self, bound: usize) -> usize {
        self.cluster.world().random.random_range(0..bound)
    }

    fn gateway(&self) -> Rc<Process> {
        self.cluster.gateways[self.below(self.cluster.gateways.len())].clone()
    }

    fn random_mode(&self) -> Mode {
        [Mode::Keep, Mode::Keep, Mode::Replace, Mode::Replace, Mode::RestoreNothing][self.below(5)]
    }

    /// Executes the history. Panics at the first violation.
    pub(super) fn run(&mut self) {
        for _ in 0..STEPS {
            match self.below(100) {
                0..60 => self.interleave(),
                60..70 => {
                    let rows = self.cluster.world().catalog.snapshot();
                    self.snapshots.push((rows, self.ledger.timeline.clone()));
                }
                70..82 => self.roll_back(),
                82..92 => self.rebuild_twice(self.random_mode()),
                92..98 => self.cluster.settle(1, 2 * GRACE),
                _ => self.purge(),
            }
            self.ledger.assert_data_survives(&self.cluster.world().needles);
        }
        self.rebuild_twice(Mode::Replace);
        self.purge();
        self.cluster.settle(1, 2 * GRACE);
        self.ledger.assert_data_survives(&self.cluster.world().needles);
    }

    /// Interleaves some requests and perhaps rebuilds on a failing network. Any of them may be cut
    /// short.
    fn interleave(&mut self) {
        let mut tasks = Vec::new();
        self.ledger.begin_step();
        for _ in 0..=self.below(MAX_CONCURRENT_REQUESTS) {
            let process = self.gateway();
            let request = self.random_request();
            self.ledger.note_sent(&request);
            let future = async move {
                let response = execute(&process.storage, request.clone()).await;
                Some((request, response.ok()?))
            };
            tasks.push(Task { is_client: true, future: future.boxed_local() });
        }
        while self.below(6) == 0 {
            let mode = self.random_mode();
            if mode == Mode::RestoreNothing {
                self.ledger.note_declined();
            }
            let future = rebuild(self.gateway(), mode).map(|_| None).boxed_local();
            tasks.push(Task { is_client: false, future });
        }
        self.cluster.world().fault_rate = self.fault_rate;
        while !tasks.is_empty() {
            let at = self.below(tasks.len());
            if self.below(300) == 0 || self.poll(&mut tasks[at]) {
                tasks.swap_remove(at);
            }
        }
        self.cluster.world().fault_rate = 0;
        let delayed = std::mem::take(&mut self.cluster.world().delayed);
        for message in delayed {
            self.cluster.world().deliver(message);
            self.ledger.observe(&self.cluster.world(), true);
        }
    }

    /// Polls a task once, and returns whether it has ended.
    fn poll(&mut self, task: &mut Task) -> bool {
        // Advance the clock by more than a commit can raise a stamp.
        self.cluster.advance(Duration::from_millis(2));
        let ended = task.future.as_mut().now_or_never();
        let mut world = self.cluster.world();
        self.ledger.observe(&world, task.is_client);
        if let Some(Some((request, response))) = &ended {
            self.ledger.note_answered(&mut world, request, response);
        }
        ended.is_some()
    }

    fn random_request(&mut self) -> Request {
        self.bodies += 1;
        let body = format!("<{}{}>", self.bodies, "-".repeat(self.below(8)));
        let mut key = self.below(KEYS.len());
        let choice = self.below(100);
        let version =
            self.ledger.timeline.version_ids(key).choose(&mut self.cluster.world().random);
        let operation = match choice {
            0..35 => {
                Operation::Put { body, attributes: Attributes::default(), if_absent: choice < 20 }
            }
            35..40 => Operation::PutWithWrongMd5(body),
            44..62 if version.as_deref() == Some("null") => Operation::Amend(Some(body)),
            40..50 => Operation::Delete,
            50..54 => {
                let ids = self.ledger.timeline.version_ids(key);
                Operation::DeleteVersions(ids.filter(|_| self.below(2) == 0).collect())
            }
            54..65 => {
                Operation::DeleteVersion { id: version.unwrap_or("null".to_owned()), bypass: false }
            }
            _ => match self.random_upload() {
                None => Operation::CreateUpload,
                Some((its_key, upload, parts)) => {
                    key = its_key;
                    match choice {
                        65..68 => Operation::Abort(upload),
                        68..88 if !parts.is_empty() => Operation::Complete { upload, parts },
                        _ => Operation::PutPart { upload, number: 1 + self.below(2) as u32, body },
                    }
                }
            },
        };
        Request { key, operation }
    }

    /// The key, id and parts of a random upload that the catalog shows as open, although it may
    /// have ended before a rollback.
    fn random_upload(&self) -> Option<(usize, String, BTreeMap<u32, String>)> {
        let mut world = self.cluster.world();
        let rows = world.catalog.snapshot();
        let row =
            rows.keys().filter(|key| Table::Uploads.contains(key)).choose(&mut world.random)?;
        let path = ObjectPath::of_row(row);
        let id = keys::upload_id_of(row);
        let parts = rows.iter().filter(|(key, _)| key.starts_with(&keys::parts(id)));
        let parts = parts.filter_map(|(key, row)| {
            let data = codec::decode::<Part>(key, &row.value).unwrap().data;
            let body = invariants::bytes(&world.needles, &fids(&data), &mut Default::default());
            Some((keys::part_of(key).1, body?))
        });
        Some((KEYS.iter().position(|key| *key == path.key)?, id.to_owned(), parts.collect()))
    }

    /// Puts an earlier catalog back, or the current one, and marks it as outdated as the masters would.
    fn roll_back(&mut self) {
        let mut rows: Vec<(String, Option<Arc<str>>)> = Vec::new();
        let kept = self.below(self.snapshots.len() + 1);
        if let Some((earlier, timeline)) = self.snapshots.get(kept).cloned() {
            self.snapshots.truncate(kept + 1);
            self.ledger.timeline = timeline;
            let current = self.cluster.world().catalog.snapshot();
            rows.extend(current.into_keys().map(|key| (key.to_string(), None)));
            rows.extend(earlier.into_iter().map(|(key, row)| (key.to_string(), Some(row.value))));
        }
        rows.push((OUTDATED_KEY.to_owned(), Some("{}".into())));
        let _ = self.cluster.world().commit(Actor::Scenario, &Commit { rows, ..Commit::default() });
        (0..self.cluster.gateways.len()).for_each(|gateway| self.cluster.crash(gateway));
    }

    fn rebuild_twice(&mut self, mode: Mode) {
        if mode == Mode::RestoreNothing {
            self.ledger.note_declined();
        }
        let [first, second] = [(); 2].map(|()| {
            let is_paused = finish(rebuild(self.gateway(), mode)).unwrap();
            assert!(!is_paused || mode == Mode::Keep, "violation: {mode:?} does not end the pause");
            self.ledger.observe(&self.cluster.world(), false);
            let mut rows = self.cluster.world().catalog.snapshot();
            // Ignore the bucket's revision: every rebuild recounts the usage, which rewrites the
            // bucket's row.
            rows.iter_mut()
                .filter(|(key, _)| Table::Buckets.contains(key))
                .for_each(|(_, row)| row.revision = 0);
            rows
        });
        let keys = first.keys().chain(second.keys());
        let changed: Vec<_> = keys.filter(|key| first.get(*key) != second.get(*key)).collect();
        assert!(changed.is_empty(), "violation: a second rebuild changed {changed:?}");
        if mode == Mode::Replace {
            self.ledger.assert_restored();
        }
        self.cluster.world().count("repeated rebuilds");
    }

    /// Purges the quarantine, which gives up every version that the catalog lacks. Does nothing
    /// while the catalog is outdated.
    fn purge(&mut self) {
        if finish(quarantine::purge(&self.gateway().storage)).is_ok() {
            self.ledger.note_purged();
        }
    }
}
