//! A database with a standby, behind a network that loses and delays messages.
//!
//! A commit is acknowledged only once the standby has it. One with an unknown outcome may be visible on the
//! primary alone, and a failover then undoes it.

use dulse_catalog::{
    Catalog, Commit, CommitOutcome, Export, FeatureLevel, MemoryCatalog, Page, Problem, Row, Scan,
};
use dulse_s3_store::{flaw::Flaw, metadata::keys::Table};
use dulse_shared::wire::Code;
use futures_util::{FutureExt, future::BoxFuture};
use parking_lot::Mutex;
use rand::{RngExt, SeedableRng, rngs::SmallRng};

use super::oracle::{Actor, Oracle};
use crate::simulation::{backends::yield_now, scheduler::finish};

pub(super) struct Database(pub(super) Mutex<State>);

pub(super) struct State {
    pub(super) random: SmallRng,
    /// The failure rate of messages, per thousand.
    pub(super) fault_rate: u32,
    pub(super) is_standby_cut_off: bool,
    pub(super) actor: Actor,
    pub(super) primary: MemoryCatalog,
    pub(super) delayed: Vec<(Actor, Commit)>,
    pub(super) oracle: Oracle,
    /// Every applied commit. The standby has the first `replicated` of them.
    log: Vec<Commit>,
    replicated: usize,
}

fn unreachable() -> Problem {
    Problem::new(Code::NoLeader, "simulated failure")
}

fn barrier(expect: Vec<(String, u64)>) -> Commit {
    Commit { expect, rows: vec![("#barrier".to_owned(), Some("".into()))], ..Commit::default() }
}

/// Counts the versions and delete markers that a catalog has in the rows that a commit writes.
fn versions_in_rows_of(commit: &Commit, catalog: &MemoryCatalog) -> usize {
    let mut keys: Vec<String> = commit.rows.iter().map(|(key, _)| key.clone()).collect();
    keys.retain(|key| Table::Objects.contains(key) || Table::Versions.contains(key));
    finish(catalog.get(&keys)).unwrap().into_iter().flatten().count()
}

impl State {
    pub(super) fn fails(&mut self) -> bool {
        self.random.random_ratio(self.fault_rate, 1_000)
    }

    pub(super) fn apply(&mut self, actor: Actor, commit: &Commit) -> CommitOutcome {
        let versions_before = versions_in_rows_of(commit, &self.primary);
        let outcome = finish(self.primary.commit(commit)).unwrap();
        if outcome == CommitOutcome::Committed {
            let removed =
                versions_before.saturating_sub(versions_in_rows_of(commit, &self.primary));
            self.oracle.observe(actor, commit, removed.max(1), &self.primary);
            self.log.push(commit.clone());
        }
        outcome
    }

    /// Fails over to the standby, which loses the unreplicated commits. Barrier commits replace
    /// them, so that no revision is reused.
    pub(super) fn fail_over(&mut self) {
        self.is_standby_cut_off = false;
        self.log[self.replicated..].fill(barrier(Vec::new()));
        self.primary = MemoryCatalog::default();
        for commit in &self.log {
            assert_eq!(finish(self.primary.commit(commit)), Ok(CommitOutcome::Committed));
        }
        self.oracle.lose_unreplicated();
    }

    fn commit(&mut self, commit: Commit) -> CommitOutcome {
        let is_unknown = self.is_standby_cut_off || self.fails();
        if is_unknown && self.random.random_ratio(1, 3) {
            self.delayed.push((self.actor, commit));
            return CommitOutcome::Unknown(unreachable());
        }
        let outcome = self.apply(self.actor, &commit);
        if is_unknown {
            return CommitOutcome::Unknown(unreachable());
        }
        if outcome == CommitOutcome::Committed && !commit.rows.is_empty() {
            self.replicated = self.log.len();
            self.oracle.replicate();
        }
        outcome
    }
}

impl Database {
    pub(super) fn new(seed: u64) -> Self {
        Self(Mutex::new(State {
            random: SmallRng::seed_from_u64(seed),
            fault_rate: 0,
            is_standby_cut_off: false,
            actor: Actor::default(),
            primary: MemoryCatalog::default(),
            delayed: Vec::new(),
            oracle: Oracle::default(),
            log: Vec::new(),
            replicated: 0,
        }))
    }

    async fn call<T>(&self, serve: impl FnOnce(&mut State) -> T) -> Result<T, Problem> {
        yield_now().await;
        let response = {
            let mut state = self.0.lock();
            let is_lost = state.fails() && state.random.random_ratio(1, 4);
            if is_lost { Err(unreachable()) } else { Ok(serve(&mut state)) }
        };
        yield_now().await;
        response
    }

    /// Sends a commit, altered as a gateway with the active injected flaw would have.
    async fn commit_with_flaws(&self, mut commit: Commit) -> Result<CommitOutcome, Problem> {
        if Flaw::NoSlotCondition.is_active() {
            commit.expect.retain(|(key, _)| !Table::Slots.contains(key));
        }
        if Flaw::UnconditionalAcknowledgement.is_active() {
            commit.expect.retain(|(key, _)| !Table::Events.contains(key));
        }
        let mut second = Commit::default();
        if Flaw::SeparateEnqueue.is_active() {
            let entries = commit
                .rows
                .extract_if(.., |(key, value)| Table::Events.contains(key) && value.is_some());
            second.rows = entries.collect();
        }
        let outcome = self.call(|state| state.commit(commit)).await?;
        if outcome == CommitOutcome::Committed && !second.rows.is_empty() {
            return self.call(|state| state.commit(second)).await;
        }
        Ok(outcome)
    }
}

impl Catalog for Database {
    fn get<'a>(&'a self, keys: &'a [String]) -> BoxFuture<'a, Result<Vec<Option<Row>>, Problem>> {
        self.call(|state| finish(state.primary.get(keys)).unwrap()).boxed()
    }

    fn scan<'a>(&'a self, scan: &'a Scan) -> BoxFuture<'a, Result<Page, Problem>> {
        self.call(|state| finish(state.primary.scan(scan)).unwrap()).boxed()
    }

    fn commit<'a>(&'a self, commit: &'a Commit) -> BoxFuture<'a, Result<CommitOutcome, Problem>> {
        self.commit_with_flaws(commit.clone()).boxed()
    }

    fn export(&self) -> BoxFuture<'_, Result<Export, Problem>> {
        self.call(|state| finish(state.primary.export()).unwrap()).boxed()
    }

    fn feature_level(&self) -> BoxFuture<'_, Result<FeatureLevel, Problem>> {
        self.call(|_| FeatureLevel::HIGHEST).boxed()
    }

    fn confirm_durable(&self, revisions: Vec<(String, u64)>) -> BoxFuture<'_, bool> {
        Box::pin(async {
            let is_page = revisions.iter().any(|(key, _)| Table::Events.contains(key));
            (is_page && Flaw::UnconfirmedPage.is_active())
                || self.call(|state| state.commit(barrier(revisions))).await
                    == Ok(CommitOutcome::Committed)
        })
    }
}
