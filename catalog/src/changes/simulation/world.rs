//! A catalog with its history, and connections whose calls interleave and fail.

use std::{collections::BTreeMap, future::poll_fn, sync::Arc, task::Poll};

use dulse_shared::wire::{Code, Commit, FeatureLevel, Page, Problem, Row, Scan};
use futures_util::{
    FutureExt, StreamExt, TryStreamExt,
    future::{BoxFuture, ready},
};
use parking_lot::Mutex;
use rand::{RngExt, SeedableRng, rngs::StdRng};

use crate::{
    changes::{LoggedCatalog, log},
    contract::{Catalog, CommitOutcome, Export, RowsAndPages},
};

pub(super) type Rows = BTreeMap<Arc<str>, Arc<str>>;

/// A defect that the simulation must find.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Flaw {
    LateKeysAreNotLoggedAgain,
    PagesIgnoreLateKeys,
    DeletionsIgnoreTheSlots,
}

pub(super) struct World {
    pub(super) catalog: LoggedCatalog,
    flaw: Option<Flaw>,
    /// Whether the catalog is read in pages, as a database is.
    is_paged: bool,
    random: Mutex<StdRng>,
    /// Earlier states of the catalog to roll back to, including states of abandoned histories.
    backups: Mutex<Vec<Rows>>,
    /// Commits whose outcome was unknown, and which may still arrive.
    delayed: Mutex<Vec<Commit>>,
}

pub(super) fn finish<T>(call: impl Future<Output = Result<T, Problem>>) -> T {
    call.now_or_never().unwrap().unwrap()
}

impl World {
    pub(super) fn new(seed: u64, flaw: Option<Flaw>) -> Self {
        Self {
            catalog: LoggedCatalog::default(),
            flaw,
            is_paged: !seed.is_multiple_of(3),
            random: Mutex::new(StdRng::seed_from_u64(seed)),
            backups: Mutex::default(),
            delayed: Mutex::default(),
        }
    }

    pub(super) fn below(&self, bound: usize) -> usize {
        self.random.lock().random_range(0..bound)
    }

    pub(super) fn token(&self) -> u64 {
        self.random.lock().random()
    }

    pub(super) fn rows(&self) -> Rows {
        self.catalog.rows.snapshot().into_iter().map(|(key, row)| (key, row.value)).collect()
    }

    /// Changes an object and a counter in one commit.
    pub(super) fn write(&self) {
        self.backups.lock().push(self.rows());
        let value = (self.below(3) > 0).then(|| self.token().to_string().into());
        let rows =
            vec![(format!("ob\0{}", self.below(12)), value), ("+b".to_owned(), Some("1".into()))];
        drop(finish(self.catalog.commit(&Commit { rows, ..Commit::default() })));
    }

    /// Rolls the catalog back to an earlier state, usually a recent one, as a database failover
    /// does.
    pub(super) fn roll_back(&self) {
        let backups = self.backups.lock();
        let reach = [2, 6, 30][self.below(3)];
        if let Some(backup) = backups.iter().rev().nth(self.below(reach)) {
            self.restore(backup);
        }
    }

    pub(super) fn restore(&self, backup: &Rows) {
        let old = self.rows().into_keys().map(|key| (key.to_string(), None));
        let new = backup.iter().map(|(key, value)| (key.to_string(), Some(value.clone())));
        let commit = Commit { rows: old.chain(new).collect(), ..Commit::default() };
        drop(finish(self.catalog.rows.commit(&commit)));
    }

    pub(super) fn deliver_delayed(&self) {
        if let Some(commit) = self.delayed.lock().pop() {
            drop(finish(self.catalog.commit(&commit)));
        }
    }
}

pub(super) struct Connection<'a> {
    world: &'a World,
    /// The catalog's data at this connection's last snapshot.
    pub(super) at_snapshot: Mutex<Rows>,
}

impl<'a> Connection<'a> {
    pub(super) fn new(world: &'a World) -> Self {
        Self { world, at_snapshot: Mutex::default() }
    }

    /// Wraps a call so that other actors can run before it arrives, and so that it sometimes fails.
    fn send<'b, T: 'b>(
        &'b self,
        call: impl Future<Output = Result<T, Problem>> + Send + 'b,
    ) -> BoxFuture<'b, Result<T, Problem>> {
        Box::pin(async {
            let mut polls = [Poll::Pending].into_iter();
            poll_fn(|_| polls.next().unwrap_or(Poll::Ready(()))).await;
            if self.world.below(60) == 0 { Err(lost()) } else { call.await }
        })
    }
}

fn lost() -> Problem {
    Problem::new(Code::NoLeader, "the connection was lost")
}

impl Catalog for Connection<'_> {
    fn get<'a>(&'a self, keys: &'a [String]) -> BoxFuture<'a, Result<Vec<Option<Row>>, Problem>> {
        self.send(self.world.catalog.get(keys))
    }

    fn scan<'a>(&'a self, scan: &'a Scan) -> BoxFuture<'a, Result<Page, Problem>> {
        self.send(self.world.catalog.scan(scan))
    }

    fn commit<'a>(&'a self, commit: &'a Commit) -> BoxFuture<'a, Result<CommitOutcome, Problem>> {
        self.send(async {
            let mut commit = commit.clone();
            let only_deletes = commit.rows.iter().all(|(_, value)| value.is_none());
            if only_deletes && self.world.flaw == Some(Flaw::DeletionsIgnoreTheSlots) {
                commit.expect.clear();
            }
            if self.world.below(30) == 0 {
                self.world.delayed.lock().push(commit);
                return Ok(CommitOutcome::Unknown(lost()));
            }
            self.world.catalog.commit(&commit).await
        })
    }

    fn export(&self) -> BoxFuture<'_, Result<Export, Problem>> {
        self.export_changes(None)
    }

    fn export_changes(&self, since: Option<u64>) -> BoxFuture<'_, Result<Export, Problem>> {
        self.send(async move {
            let mut data = self.world.rows();
            data.retain(|key, _| log::is_logged(key));
            *self.at_snapshot.lock() = data;
            let shows_records = self.world.flaw != Some(Flaw::LateKeysAreNotLoggedAgain);
            let rows = self.world.catalog.export_changes(since).await?;
            Ok(rows
                .try_filter(move |(key, _)| ready(shows_records || log::segment_of(key).is_none()))
                .boxed())
        })
    }

    fn read_together<'a>(
        &'a self,
        keys: &'a [String],
        scans: &'a [Scan],
    ) -> BoxFuture<'a, Result<Option<RowsAndPages>, Problem>> {
        if !self.world.is_paged {
            return Box::pin(ready(Ok(None)));
        }
        self.send(async move {
            let (rows, mut pages) = self.world.catalog.read_together(keys, scans).await?.unwrap();
            let has_late_records = scans.last().is_some_and(|scan| scan.to == log::END);
            if has_late_records && self.world.flaw == Some(Flaw::PagesIgnoreLateKeys) {
                *pages.last_mut().unwrap() = Page::default();
            }
            Ok(Some((rows, pages)))
        })
    }

    fn feature_level(&self) -> BoxFuture<'_, Result<FeatureLevel, Problem>> {
        self.world.catalog.feature_level()
    }
}
