//! The simulated cluster's state, and the checks on every change to it.
//!
//! A request takes effect in the model at the moment its commit is applied, and the model and the
//! catalog must then be equal.

use std::collections::{BTreeMap, HashMap, HashSet};

use dulse_catalog::{Catalog, Commit, CommitOutcome, MemoryCatalog};
use dulse_s3_store::{
    data::record::Record,
    metadata::{
        codec,
        keys::{self, Table},
        rows,
    },
};
use dulse_shared::id::Fid;
use futures_util::FutureExt;
use rand::{RngExt, SeedableRng, rngs::SmallRng};

use super::{
    invariants::{self, Needles},
    model::{Contents, Model, Operation, Request, Response},
    requests::BUCKET,
};

/// On whose behalf a task runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Actor {
    /// The client request with this index.
    Client(usize),
    /// A bulk deletion, whose entries are `count` consecutive client requests from index `first`.
    BulkDelete {
        first: usize,
        count: usize,
    },
    Lifecycle,
    Rebuild,
    /// Work that must change nothing that clients see.
    Housekeeping,
    /// A scenario's own steps, which the model does not follow.
    Scenario,
}

/// A message whose sender has given up on it, and which may still arrive.
pub(super) enum Delayed {
    Commit(Actor, Commit),
    Put(Fid, Box<Record>, String),
    Delete(Fid),
}

pub(super) struct Call {
    pub(super) request: Request,
    pub(super) is_running: bool,
    pub(super) is_applied: bool,
    /// Whether the client was told that the request had no effect.
    pub(super) is_refused: bool,
    /// The responses without a side effect that would have been correct at some moment during the
    /// call.
    pub(super) justified: Vec<Response>,
}

pub(super) struct World {
    pub(super) random: SmallRng,
    /// The true time, from which the gateways' clocks may differ.
    pub(super) now_ns: u64,
    /// The failure rate of messages, per thousand.
    pub(super) fault_rate: u32,
    pub(super) catalog: MemoryCatalog,
    pub(super) needles: Needles,
    pub(super) assigned: u64,
    pub(super) delayed: Vec<Delayed>,
    /// Needles that arrived after their sender or their batch was gone. Only a scan of the volumes finds them.
    pub(super) stragglers: HashSet<Fid>,
    pub(super) undeletable: HashSet<Fid>,
    pub(super) actor: Actor,
    pub(super) model: Model,
    pub(super) calls: Vec<Call>,
    /// How often each interesting event happened, by its name.
    pub(super) coverage: BTreeMap<&'static str, u64>,
    /// How many commits were applied.
    pub(super) commits: u64,
    pub(super) garbage_rows_read: u64,
    referenced: HashSet<Fid>,
    ever_visible: HashSet<String>,
    /// Bodies that only a rebuild has made visible, and the needles that it used.
    adopted: BTreeMap<String, HashSet<Fid>>,
    initiated_ms: BTreeMap<String, u64>,
}

impl World {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            random: SmallRng::seed_from_u64(seed),
            now_ns: 1_800_000_000_000_000_000,
            fault_rate: 0,
            catalog: MemoryCatalog::default(),
            needles: HashMap::new(),
            assigned: 0,
            delayed: Vec::new(),
            stragglers: HashSet::new(),
            undeletable: HashSet::new(),
            actor: Actor::Scenario,
            model: Model::default(),
            calls: Vec::new(),
            coverage: BTreeMap::new(),
            commits: 0,
            garbage_rows_read: 0,
            referenced: HashSet::new(),
            ever_visible: HashSet::new(),
            adopted: BTreeMap::new(),
            initiated_ms: BTreeMap::new(),
        }
    }

    pub(super) fn now_ms(&self) -> u64 {
        self.now_ns / 1_000_000
    }

    pub(super) fn fails(&mut self) -> bool {
        self.random.random_ratio(self.fault_rate, 1_000)
    }

    pub(super) fn count(&mut self, event: &'static str) {
        *self.coverage.entry(event).or_default() += 1;
    }

    pub(super) fn deliver(&mut self, message: Delayed) {
        match message {
            Delayed::Commit(actor, commit) => {
                if self.commit(actor, &commit) == CommitOutcome::Committed {
                    self.count("late commits");
                }
            }
            Delayed::Put(fid, record, bytes) => {
                self.stragglers.insert(fid);
                self.needles.insert(fid, (*record, bytes));
            }
            Delayed::Delete(fid) => self.delete_needle(fid),
        }
    }

    pub(super) fn delete_needle(&mut self, fid: Fid) {
        assert!(!self.referenced.contains(&fid), "violation: the live needle {fid} was collected");
        if self.needles.remove(&fid).is_some() {
            self.count("collected needles");
        }
    }

    pub(super) fn commit(&mut self, actor: Actor, commit: &Commit) -> CommitOutcome {
        let outcome = self.catalog.commit(commit).now_or_never().unwrap().unwrap();
        self.commits += u64::from(outcome == CommitOutcome::Committed);
        if outcome != CommitOutcome::Committed || actor == Actor::Scenario {
            return outcome;
        }
        let writes = |table: Table| commit.rows.iter().any(|(key, _)| table.contains(key));
        let releases = |(key, _): &(String, _)| {
            Table::Garbage.contains(key) && !key.starts_with(&keys::retained_garbage())
        };
        assert!(
            actor != Actor::Rebuild || !commit.rows.iter().any(releases),
            "violation: a rebuild released a needle"
        );
        for (key, value) in
            commit.rows.iter().filter_map(|(key, value)| Some((key, value.as_ref()?)))
        {
            if Table::Quarantine.contains(key) {
                self.count("quarantined needles");
            } else if Table::Uploads.contains(key) {
                let upload: rows::Upload = codec::decode(key, value).unwrap();
                self.initiated_ms.insert(keys::upload_id_of(key).to_owned(), upload.initiated_ms);
            }
        }
        let visible = [
            Table::Buckets,
            Table::Objects,
            Table::Versions,
            Table::Uploads,
            Table::Parts,
            Table::Garbage,
        ];
        if visible.into_iter().any(writes) || writes(Table::Usage) {
            let is_exact = invariants::assert_usage(&self.catalog, BUCKET);
            if is_exact && writes(Table::Usage) {
                self.count(if writes(Table::Buckets) {
                    "corrected counters"
                } else {
                    "usage changes"
                });
            }
            let (actual, referenced) = invariants::contents(&self.catalog, &self.needles);
            self.referenced = referenced;
            if actual != self.model.contents
                || [Table::Buckets, Table::Objects, Table::Versions].into_iter().any(writes)
            {
                self.judge(actor, &actual);
            }
        }
        outcome
    }

    fn judge(&mut self, actor: Actor, actual: &Contents) {
        match actor {
            Actor::Client(index) => self.apply_call(index, actual),
            Actor::BulkDelete { first, count } => {
                let mut applied = 0;
                for index in first..first + count {
                    if self.is_version_gone(&self.calls[index].request, actual) {
                        self.apply_call(index, actual);
                        applied += 1;
                    }
                }
                if applied > 1 {
                    self.count("deletions that shared a commit");
                }
            }
            Actor::Lifecycle => self.judge_expiration(actual),
            Actor::Rebuild => self.judge_adoption(actual),
            Actor::Housekeeping | Actor::Scenario => {}
        }
        assert_eq!(*actual, self.model.contents, "violation: {actor:?} departs from the model");
        self.ever_visible
            .extend(actual.versions.iter().flatten().filter_map(|version| version.body.clone()));
        (0..self.calls.len()).for_each(|index| self.note_justified(index));
    }

    fn apply_call(&mut self, index: usize, actual: &Contents) {
        let now_ms = self.now_ms();
        let call = &mut self.calls[index];
        assert!(!call.is_applied, "violation: {:?} was applied twice", call.request);
        assert!(!call.is_refused, "violation: {:?} was refused, and applied", call.request);
        call.is_applied = true;
        let response = self.model.apply(&call.request, now_ms, actual);
        assert_eq!(response, Response::Done, "violation: {:?} was applied", call.request);
        if matches!(call.request.operation, Operation::Amend(_)) {
            self.count("amendments");
        }
    }

    /// Whether a request deletes a version that the model has and `actual` lacks.
    fn is_version_gone(&self, Request { key, operation }: &Request, actual: &Contents) -> bool {
        let Operation::DeleteVersion { id, .. } = operation else { return false };
        let has_it = |contents: &Contents| contents.versions[*key].iter().any(|it| it.id == *id);
        has_it(&self.model.contents) && !has_it(actual)
    }

    /// Checks a commit of lifecycle rules: it must make one change that is due, or delete several
    /// versions that are.
    fn judge_expiration(&mut self, actual: &Contents) {
        let now_ms = self.now_ms();
        let mut due = self.model.due_expirations(now_ms);
        due.extend(self.model.due_aborts(&self.initiated_ms, now_ms));
        let explains = |requests: &[Request]| {
            let mut model = self.model.clone();
            for request in requests {
                model.apply(request, now_ms, actual);
            }
            model.contents == *actual
        };
        let is_single = due.chunks(1).any(explains);
        due.retain(|request| self.is_version_gone(request, actual));
        let is_shared = due.len() > 1 && explains(&due);
        assert!(
            is_single || is_shared,
            "violation: no rule turns {:?} into {actual:?}",
            self.model
        );
        self.model.contents = actual.clone();
        self.count(if is_shared { "expirations that shared a commit" } else { "expirations" });
    }

    /// Checks a rebuild's commit: it may only add an upload that was never visible, and must not
    /// displace a version.
    fn judge_adoption(&mut self, actual: &Contents) {
        for (known, actual) in self.model.contents.versions.iter_mut().zip(&actual.versions) {
            if let Some(index) = actual.iter().position(|version| !known.contains(version)) {
                let body = actual[index].body.as_ref().unwrap();
                let mut records = self.referenced.iter().map(|fid| &self.needles[fid].0);
                let created_ms = actual[index].created_ms;
                let amended = records
                    .find_map(|it| it.amends.filter(|_| it.object.stored_ms() == created_ms));
                let uploaded_ms = amended.map_or(created_ms, |id| id / 1_000_000);
                // A write that arrives after its needle was collected looks like a new upload.
                let is_straggler = self
                    .referenced
                    .intersection(&self.stragglers)
                    .any(|fid| self.needles[fid].0.object.stored_ms() == uploaded_ms);
                // The second copy of an uncommitted upload that was retried on another volume also
                // looks new, because adopting the first copy releases nothing.
                let is_used = |fid: &Fid| self.needles[fid].0.object.stored_ms() == uploaded_ms;
                let used: HashSet<Fid> = self.referenced.iter().copied().filter(is_used).collect();
                let is_new = !self.ever_visible.contains(body);
                let is_second_copy =
                    self.adopted.get(body).is_some_and(|earlier| earlier.is_disjoint(&used));
                if is_new || is_second_copy {
                    self.adopted.entry(body.clone()).or_default().extend(used);
                }
                assert!(
                    is_new || is_straggler || is_second_copy,
                    "violation: {body} was resurrected"
                );
                assert!(index > 0 || known.is_empty(), "violation: {body} displaced a version");
                known.insert(index, actual[index].clone());
            }
        }
        self.count("adoptions");
    }

    pub(super) fn begin_call(&mut self, request: Request) -> usize {
        let justified = Vec::new();
        self.calls.push(Call {
            request,
            is_running: true,
            is_applied: false,
            is_refused: false,
            justified,
        });
        self.note_justified(self.calls.len() - 1);
        self.calls.len() - 1
    }

    fn note_justified(&mut self, index: usize) {
        let call = &mut self.calls[index];
        if !call.is_running {
            return;
        }
        // Trusted time may lag, so any retention justifies a refusal.
        let mut model = self.model.clone();
        let response = model.apply(&call.request, 0, &Contents::default());
        if model == self.model {
            call.justified.push(response);
        }
    }

    /// Checks a definite response against the states that the model had during the call.
    pub(super) fn check_response(&mut self, index: usize, response: &Response) {
        let Call { request, is_applied, justified, .. } = &self.calls[index];
        let is_right = match (&request.operation, response) {
            _ if *is_applied => *response == Response::Done,
            // After an unknown outcome, the request read back the row that a rebuild had created
            // from its needle.
            (Operation::Put { body, .. }, Response::Done) if self.adopted.contains_key(body) => {
                true
            }
            // An upload accepts no parts while it is being completed.
            (Operation::PutPart { .. }, Response::NotFound) => true,
            // Repeating a completion or an abort may succeed, and a superseded one finds its parts gone.
            (Operation::Complete { .. } | Operation::Abort(_), _)
                if justified.contains(&Response::NotFound) =>
            {
                true
            }
            _ => justified.contains(response),
        };
        assert!(is_right, "violation: {request:?} got {response:?}, not one of {justified:?}");
        if *response == Response::Locked {
            self.count("refusals by object lock");
        }
    }
}
