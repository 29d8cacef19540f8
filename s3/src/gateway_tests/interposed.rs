//! A catalog that lets a test act just before each of a gateway's calls.

use std::sync::Arc;

use dulse_catalog::{
    Catalog, Commit, CommitOutcome, Export, FeatureLevel, MemoryCatalog, Page, Problem, Row, Scan,
};
use futures_util::{FutureExt, future::BoxFuture};

pub(super) enum Call<'a> {
    Get(&'a [String]),
    Scan,
    Commit(&'a Commit),
}

pub(super) struct Interposed<F> {
    catalog: Arc<MemoryCatalog>,
    before: F,
}

impl<F: Fn(Call<'_>) -> BoxFuture<'static, ()>> Interposed<F> {
    pub(super) fn new(catalog: &Arc<MemoryCatalog>, before: F) -> Arc<Self> {
        Arc::new(Self { catalog: catalog.clone(), before })
    }
}

impl<F: Fn(Call<'_>) -> BoxFuture<'static, ()> + Send + Sync> Catalog for Interposed<F> {
    fn get<'a>(&'a self, keys: &'a [String]) -> BoxFuture<'a, Result<Vec<Option<Row>>, Problem>> {
        (self.before)(Call::Get(keys)).then(|()| self.catalog.get(keys)).boxed()
    }

    fn scan<'a>(&'a self, scan: &'a Scan) -> BoxFuture<'a, Result<Page, Problem>> {
        (self.before)(Call::Scan).then(|()| self.catalog.scan(scan)).boxed()
    }

    fn commit<'a>(&'a self, commit: &'a Commit) -> BoxFuture<'a, Result<CommitOutcome, Problem>> {
        (self.before)(Call::Commit(commit)).then(|()| self.catalog.commit(commit)).boxed()
    }

    fn export(&self) -> BoxFuture<'_, Result<Export, Problem>> {
        self.catalog.export()
    }

    fn feature_level(&self) -> BoxFuture<'_, Result<FeatureLevel, Problem>> {
        async { Ok(FeatureLevel::HIGHEST) }.boxed()
    }
}
