//! The reference back end with a change log.

use dulse_shared::wire::{Commit, FeatureLevel, Page, Problem, Row, Scan};
use futures_util::{StreamExt, future::BoxFuture, stream};
use parking_lot::Mutex;

use crate::{
    changes::{
        log::{
            SEGMENT_KEY, {self},
        },
        walk::{Step, Walk},
    },
    contract::{Catalog, CommitOutcome, Export, RowsAndPages},
    memory::MemoryCatalog,
};

/// An in-memory catalog with a change log, for single-threaded tests and simulations.
#[derive(Debug, Default)]
pub struct LoggedCatalog {
    /// The underlying rows. Writes that go directly to them are not logged.
    pub rows: MemoryCatalog,
    batches: Mutex<u64>,
}

impl LoggedCatalog {
    fn next_batch(&self) -> u64 {
        let mut batches = self.batches.lock();
        *batches += 1;
        *batches
    }
}

impl Catalog for LoggedCatalog {
    fn get<'a>(&'a self, keys: &'a [String]) -> BoxFuture<'a, Result<Vec<Option<Row>>, Problem>> {
        self.rows.get(keys)
    }

    fn scan<'a>(&'a self, scan: &'a Scan) -> BoxFuture<'a, Result<Page, Problem>> {
        self.rows.scan(scan)
    }

    fn commit<'a>(&'a self, commit: &'a Commit) -> BoxFuture<'a, Result<CommitOutcome, Problem>> {
        Box::pin(async move {
            let mut logged = commit.clone();
            if let Some(segment) = self.get(&[SEGMENT_KEY.to_owned()]).await?.pop().flatten() {
                let mut keys = commit.rows.iter().map(|(key, _)| key.as_str());
                logged.rows.extend(log::records(&segment.value, self.next_batch(), &mut keys));
            }
            self.rows.commit(&logged).await
        })
    }

    fn export(&self) -> BoxFuture<'_, Result<Export, Problem>> {
        self.rows.export()
    }

    fn logs_changes(&self) -> BoxFuture<'_, Result<bool, Problem>> {
        Box::pin(async { Ok(true) })
    }

    fn export_changes(&self, since: Option<u64>) -> BoxFuture<'_, Result<Export, Problem>> {
        let Some(mut walk) = since.map(Walk::since) else { return self.export() };
        Box::pin(async move {
            let all = self.rows.snapshot();
            let mut exported = Vec::new();
            while let Some(step) = walk.next_step() {
                match step {
                    Step::Records { from, limit } => {
                        let range =
                            all.iter().filter(|(key, _)| (&*from..log::END).contains(&&***key));
                        let records: Vec<_> = range
                            .take(limit)
                            .map(|(key, row)| (key.clone(), row.clone()))
                            .collect();
                        walk.add_records(&records)?;
                        exported.extend(records);
                    }
                    Step::Rows(keys) => exported.extend(
                        keys.iter().map(|key| Walk::exported(key, all.get(key.as_str()).cloned())),
                    ),
                }
            }
            Ok(stream::iter(exported).map(Ok).boxed())
        })
    }

    fn read_together<'a>(
        &'a self,
        keys: &'a [String],
        scans: &'a [Scan],
    ) -> BoxFuture<'a, Result<Option<RowsAndPages>, Problem>> {
        Box::pin(async move {
            let mut pages = Vec::new();
            for scan in scans {
                pages.push(self.scan(scan).await?);
            }
            Ok(Some((self.get(keys).await?, pages)))
        })
    }

    fn feature_level(&self) -> BoxFuture<'_, Result<FeatureLevel, Problem>> {
        self.rows.feature_level()
    }
}
