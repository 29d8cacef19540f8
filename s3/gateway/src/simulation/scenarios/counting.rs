//! A gateway whose use of the catalog is counted.

use std::sync::Arc;

use dulse_catalog::{
    Catalog, Commit, CommitOutcome, Export, FeatureLevel, Page, Problem, Row, Scan,
};
use dulse_s3_store::metadata::store::Store;
use dulse_shared::wire::Code;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use rand::{SeedableRng, rngs::StdRng};

use crate::simulation::scheduler::{GRACE, Simulation, finish};

/// The size limit of a commit in both real back ends.
const MAX_COMMIT_BYTES: usize = 128 << 10;

#[derive(Clone, Copy, Default, Debug)]
pub(super) struct Costs {
    /// The number of commits, apart from those that only anchor.
    pub(super) commits: usize,
    pub(super) anchors: usize,
    pub(super) rows_read: usize,
}

pub(super) struct CountingCatalog {
    inner: Arc<dyn Catalog>,
    costs: Mutex<Costs>,
    pub(super) anchors_fail: Mutex<bool>,
}

impl CountingCatalog {
    /// Starts another gateway's store on a simulated cluster.
    pub(super) fn start(cluster: &Simulation) -> (Arc<Self>, Store) {
        let inner = cluster.network.clone();
        let catalog =
            Arc::new(Self { inner, costs: Mutex::default(), anchors_fail: Mutex::default() });
        let clock = cluster.gateways[0].storage.store.clock.clone();
        let random = StdRng::seed_from_u64(0);
        let store = Store::new(catalog.clone(), clock, String::new(), GRACE, random);
        finish(store.now()).unwrap();
        catalog.take_costs();
        (catalog, store)
    }

    /// Returns the costs since the previous call.
    pub(super) fn take_costs(&self) -> Costs {
        std::mem::take(&mut *self.costs.lock())
    }
}

impl Catalog for CountingCatalog {
    fn get<'a>(&'a self, keys: &'a [String]) -> BoxFuture<'a, Result<Vec<Option<Row>>, Problem>> {
        self.costs.lock().rows_read += keys.len();
        self.inner.get(keys)
    }

    fn scan<'a>(&'a self, scan: &'a Scan) -> BoxFuture<'a, Result<Page, Problem>> {
        Box::pin(async {
            let page = self.inner.scan(scan).await?;
            self.costs.lock().rows_read += page.items.len();
            Ok(page)
        })
    }

    fn commit<'a>(&'a self, commit: &'a Commit) -> BoxFuture<'a, Result<CommitOutcome, Problem>> {
        let Commit { expect, expect_none, rows } = commit;
        let conditions = expect.iter().map(|(key, _)| key.len());
        let gaps = expect_none.iter().map(|(from, to)| from.len() + to.len());
        let written =
            rows.iter().map(|(key, value)| key.len() + value.as_deref().map_or(0, str::len));
        let bytes: usize = conditions.chain(gaps).chain(written).sum();
        assert!(bytes <= MAX_COMMIT_BYTES, "a commit has {bytes} bytes");
        self.costs.lock().commits += usize::from(!rows.is_empty());
        self.inner.commit(commit)
    }

    fn commit_anchored<'a>(
        &'a self,
        commit: &'a Commit,
    ) -> BoxFuture<'a, Result<CommitOutcome, Problem>> {
        self.costs.lock().anchors += 1;
        if *self.anchors_fail.lock() {
            return Box::pin(async { Err(Problem::new(Code::NotReady, "no volume server is up")) });
        }
        self.commit(commit)
    }

    fn export(&self) -> BoxFuture<'_, Result<Export, Problem>> {
        self.inner.export()
    }

    fn feature_level(&self) -> BoxFuture<'_, Result<FeatureLevel, Problem>> {
        self.inner.feature_level()
    }
}
