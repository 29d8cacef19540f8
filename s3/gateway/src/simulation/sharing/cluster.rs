//! A catalog whose only fault is an outage, and whose gateways take turns at each scan.

use std::{ops::Range, sync::Arc, time::Duration};

use async_trait::async_trait;
use axum::body::Body;
use bytes::Bytes;
use dulse_catalog::{
    Catalog, Commit, CommitOutcome, Export, FeatureLevel, MemoryCatalog, Page, Problem, Row, Scan,
};
use dulse_s3_store::{
    data::{
        needles::{FidRequest, Needle, NeedleStore},
        record::Record,
        storage::{Sizes, Storage},
    },
    error::Result,
    metadata::{keys::Table, store::Store},
};
use dulse_shared::{clock::Clock, id::Fid, wire::Code};
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use rand::{SeedableRng, rngs::StdRng};

use crate::simulation::{
    backends::yield_now,
    scheduler::{GRACE, finish},
};

pub(super) struct Cluster {
    pub(super) clock: Clock,
    pub(super) scan_time: Mutex<Duration>,
    /// The number of the next commits of objects that find the catalog unavailable.
    pub(super) refused_commits: Mutex<usize>,
    rows: MemoryCatalog,
    commits: Mutex<Vec<Commit>>,
}

impl Cluster {
    pub(super) fn new() -> Arc<Self> {
        Arc::new(Self {
            clock: Clock::manual(1_800_000_000_000_000_000),
            scan_time: Mutex::default(),
            refused_commits: Mutex::default(),
            rows: MemoryCatalog::default(),
            commits: Mutex::default(),
        })
    }

    pub(super) fn start(self: &Arc<Self>, id: u64) -> Storage {
        let random = StdRng::seed_from_u64(id);
        let store = Store::new(self.clone(), self.clock.clone(), String::new(), GRACE, random);
        finish(store.now()).unwrap();
        Storage::new(store, Arc::new(NoNeedles), id.to_string(), Sizes::STANDARD)
    }

    pub(super) fn rows_in(&self, table: Table) -> usize {
        self.rows.snapshot().keys().filter(|key| table.contains(key)).count()
    }

    /// Returns the commits that were sent, and forgets them.
    pub(super) fn take_commits(&self) -> Vec<Commit> {
        std::mem::take(&mut *self.commits.lock())
    }

    /// Like [`Self::take_commits`], but only counts those that write a lease.
    pub(super) fn take_lease_commits(&self) -> usize {
        let writes_lease =
            |commit: &Commit| commit.rows.iter().any(|(key, _)| Table::Lease.contains(key));
        self.take_commits().into_iter().filter(writes_lease).count()
    }

    /// Changes the revisions of the leases, as a migration of the catalog does.
    pub(super) fn migrate(&self) {
        let leases = self.rows.snapshot().into_iter().filter(|(key, _)| Table::Lease.contains(key));
        let rows = leases.map(|(key, row)| (key.to_string(), Some(row.value))).collect();
        let outcome = finish(self.rows.commit(&Commit { rows, ..Commit::default() }));
        assert_eq!(outcome, Ok(CommitOutcome::Committed));
    }
}

impl Catalog for Cluster {
    fn get<'a>(&'a self, keys: &'a [String]) -> BoxFuture<'a, Result<Vec<Option<Row>>, Problem>> {
        self.rows.get(keys)
    }

    fn scan<'a>(&'a self, scan: &'a Scan) -> BoxFuture<'a, Result<Page, Problem>> {
        self.clock.advance(*self.scan_time.lock());
        Box::pin(async move {
            yield_now().await;
            self.rows.scan(scan).await
        })
    }

    fn commit<'a>(&'a self, commit: &'a Commit) -> BoxFuture<'a, Result<CommitOutcome, Problem>> {
        let mut refused = self.refused_commits.lock();
        if *refused > 0 && commit.rows.iter().any(|(key, _)| Table::Objects.contains(key)) {
            *refused -= 1;
            return Box::pin(async { Err(Problem::new(Code::NotReady, "the database restarts")) });
        }
        self.commits.lock().push(commit.clone());
        self.rows.commit(commit)
    }

    fn export(&self) -> BoxFuture<'_, Result<Export, Problem>> {
        self.rows.export()
    }

    fn feature_level(&self) -> BoxFuture<'_, Result<FeatureLevel, Problem>> {
        Box::pin(async { Ok(FeatureLevel::HIGHEST) })
    }
}

/// A needle store that supports only deletions.
struct NoNeedles;

#[async_trait]
impl NeedleStore for NoNeedles {
    async fn assign(&self, _: FidRequest) -> Result<(Fid, u64)> {
        unreachable!()
    }

    async fn put(&self, _: Fid, _: &Record, _: Body, _: u64) -> Result<()> {
        unreachable!()
    }

    async fn describe(&self, _: Fid) -> Result<Option<Needle>> {
        unreachable!()
    }

    async fn read(&self, _: Fid, _: Option<Range<u64>>) -> Result<(Record, Body)> {
        unreachable!()
    }

    async fn manifest_json(&self, _: Fid) -> Result<Bytes> {
        unreachable!()
    }

    async fn delete(&self, _: Fid) -> Result<()> {
        Ok(())
    }
}
