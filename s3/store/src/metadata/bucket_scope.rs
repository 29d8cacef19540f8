//! The catalog as one request sees it: confined to the bucket that the request was authorized for.
//!
//! A bucket can be deleted and its name reused while a request is in progress. Here, every commit
//! that changes a bucket's rows is conditional on the authorized bucket's row, and no read returns
//! rows of a later bucket with its name. Both fail with [`Error::NoSuchBucket`] instead. Other
//! rows, such as garbage, are not checked.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use dulse_catalog::{
    Catalog, Commit, CommitOutcome, Export, FeatureLevel, Item, Page, Problem, Row, RowsAndPages,
    Scan,
};
use dulse_shared::id::ClusterId;
use futures_util::future::BoxFuture;

use super::{
    codec,
    keys::{self, Table},
    rows::Bucket,
};
use crate::error::{Error, bucket_gone};

/// The maximum number of attempts at one commit while the bucket's settings keep changing.
const MAX_ATTEMPTS: usize = 100;
/// Stands for a revision that is not known yet. No existing row has this revision.
const UNKNOWN: u64 = 0;

/// A function that sends a commit to a catalog, either plain or anchored.
type SendCommit =
    for<'a> fn(&'a dyn Catalog, &'a Commit) -> BoxFuture<'a, Result<CommitOutcome, Problem>>;

/// Distinguishes a bucket from earlier and later buckets of the same name.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct BucketId {
    created_ms: u64,
    owner: String,
}

impl BucketId {
    pub(crate) fn of(bucket: &Bucket) -> Self {
        Self { created_ms: bucket.created_ms, owner: bucket.owner.clone() }
    }

    /// Fails with `NoSuchBucket` unless `bucket` is the bucket with this id.
    pub(crate) fn check(&self, bucket: &Bucket) -> Result<(), Error> {
        let is_same = self.created_ms == bucket.created_ms && self.owner == bucket.owner;
        if is_same { Ok(()) } else { Err(Error::NoSuchBucket) }
    }
}

pub(crate) struct BucketScope {
    catalog: Arc<dyn Catalog>,
    row_key: String,
    id: BucketId,
    /// The latest revision at which the bucket's row was verified to be the authorized bucket's.
    revision: AtomicU64,
}

impl BucketScope {
    /// Confines `catalog` to `bucket`. Passing the `revision` of the bucket's row saves a read.
    pub(crate) fn new(
        catalog: Arc<dyn Catalog>,
        name: &str,
        bucket: &Bucket,
        revision: Option<u64>,
    ) -> Self {
        let revision = AtomicU64::new(revision.unwrap_or(UNKNOWN));
        Self { catalog, row_key: keys::bucket(name), id: BucketId::of(bucket), revision }
    }

    fn contains(&self, key: &str) -> bool {
        keys::bucket_of(key) == Some(keys::name_of(&self.row_key))
    }

    /// Fails unless the row is the authorized bucket's.
    fn verify(&self, row: &Row) -> Result<(), Problem> {
        if row.revision != self.revision.load(Ordering::Relaxed) {
            self.id.check(&codec::decode(&self.row_key, &row.value)?).map_err(|_| bucket_gone())?;
            self.revision.store(row.revision, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Returns the current revision of the bucket's row. Fails if the authorized bucket no longer
    /// exists.
    async fn read_revision(&self) -> Result<u64, Problem> {
        let [found] = codec::lookup(&*self.catalog, [self.row_key.clone()]).await?;
        let row = found.row.ok_or_else(bucket_gone)?;
        self.verify(&row).map(|()| row.revision)
    }

    /// Reads rows together with the bucket's row, and fails if another bucket has taken its name.
    async fn verified_rows(&self, keys: &[String]) -> Result<Vec<Option<Row>>, Problem> {
        let position = keys.iter().position(|key| *key == self.row_key);
        let mut rows = match position {
            Some(_) => self.catalog.get(keys).await?,
            None => self.catalog.get(&[keys, std::slice::from_ref(&self.row_key)].concat()).await?,
        };
        if let Some(Some(row)) = rows.get(position.unwrap_or(keys.len())) {
            self.verify(row)?;
        }
        rows.truncate(keys.len());
        Ok(rows)
    }

    /// Scans, and then verifies the bucket if the page has any of its rows. A bucket that exists
    /// both before and after a scan has existed throughout.
    async fn verified_page(&self, scan: &Scan) -> Result<Page, Problem> {
        let page = self.catalog.scan(scan).await?;
        let is_contained = |item: &Item| match item {
            Item::Row(key, _) => self.contains(key),
            Item::Prefix(key) => self.contains(key),
        };
        if page.items.iter().any(is_contained) {
            self.read_revision().await?;
        }
        Ok(page)
    }

    fn commit_confined<'a>(
        &'a self,
        commit: &'a Commit,
        send: SendCommit,
    ) -> BoxFuture<'a, Result<CommitOutcome, Problem>> {
        let mut written = commit.rows.iter().map(|(key, _)| key);
        if written.clone().any(|key| keys::bucket_of(key).is_some() && !self.contains(key)) {
            return refuse("change a bucket that it was not authorized for");
        }
        // A part's row key names only its upload, so any part may belong to the bucket.
        if written.any(|key| self.contains(key) || Table::Parts.contains(key)) {
            Box::pin(self.commit_verified(commit, send))
        } else {
            send(&*self.catalog, commit)
        }
    }

    /// Commits on the added condition that the bucket's row is unchanged. A conflict that is due
    /// only to that condition is retried here.
    async fn commit_verified(
        &self,
        commit: &Commit,
        send: SendCommit,
    ) -> Result<CommitOutcome, Problem> {
        let mut revision = match self.revision.load(Ordering::Relaxed) {
            UNKNOWN => self.read_revision().await?,
            revision => revision,
        };
        for _ in 0..MAX_ATTEMPTS {
            if commit.expect.iter().any(|(key, it)| *it == revision && *key == self.row_key) {
                return send(&*self.catalog, commit).await;
            }
            let mut conditional = commit.clone();
            conditional.expect.push((self.row_key.clone(), revision));
            let outcome = send(&*self.catalog, &conditional).await?;
            if outcome != CommitOutcome::Conflict {
                return Ok(outcome);
            }
            let current = self.read_revision().await?;
            if current == revision {
                break;
            }
            revision = current;
        }
        Ok(CommitOutcome::Conflict)
    }
}

fn refuse<'a, T: 'a>(attempt: &'static str) -> BoxFuture<'a, Result<T, Problem>> {
    Box::pin(async move { Err(Error::internal(format!("a request may not {attempt}")).into()) })
}

// Every method must be forwarded: one left to its default would silently not reach the back end.
#[deny(clippy::missing_trait_methods)]
impl Catalog for BucketScope {
    fn get<'a>(&'a self, keys: &'a [String]) -> BoxFuture<'a, Result<Vec<Option<Row>>, Problem>> {
        if keys.iter().any(|key| self.contains(key)) {
            Box::pin(self.verified_rows(keys))
        } else {
            self.catalog.get(keys)
        }
    }

    fn scan<'a>(&'a self, scan: &'a Scan) -> BoxFuture<'a, Result<Page, Problem>> {
        Box::pin(self.verified_page(scan))
    }

    fn commit<'a>(&'a self, commit: &'a Commit) -> BoxFuture<'a, Result<CommitOutcome, Problem>> {
        self.commit_confined(commit, |catalog, commit| catalog.commit(commit))
    }

    fn commit_anchored<'a>(
        &'a self,
        commit: &'a Commit,
    ) -> BoxFuture<'a, Result<CommitOutcome, Problem>> {
        self.commit_confined(commit, |catalog, commit| catalog.commit_anchored(commit))
    }

    fn export(&self) -> BoxFuture<'_, Result<Export, Problem>> {
        refuse("export the catalog")
    }

    fn logs_changes(&self) -> BoxFuture<'_, Result<bool, Problem>> {
        Box::pin(async { Ok(false) })
    }

    fn export_changes(&self, _: Option<u64>) -> BoxFuture<'_, Result<Export, Problem>> {
        self.export()
    }

    fn read_together<'a>(
        &'a self,
        _: &'a [String],
        _: &'a [Scan],
    ) -> BoxFuture<'a, Result<Option<RowsAndPages>, Problem>> {
        refuse("export the catalog")
    }

    fn feature_level(&self) -> BoxFuture<'_, Result<FeatureLevel, Problem>> {
        self.catalog.feature_level()
    }

    fn cluster_id(&self) -> BoxFuture<'_, Result<ClusterId, Problem>> {
        self.catalog.cluster_id()
    }

    fn confirm_durable(&self, revisions: Vec<(String, u64)>) -> BoxFuture<'_, bool> {
        self.catalog.confirm_durable(revisions)
    }

    fn check_writable(&self) -> Result<(), Problem> {
        self.catalog.check_writable()
    }
}

#[cfg(test)]
mod tests {
    use dulse_catalog::MemoryCatalog;

    use super::*;
    use crate::metadata::transaction::Transaction;

    /// A commit without any condition of its own.
    async fn write(catalog: &dyn Catalog, key: &str, value: &Bucket) -> Result<bool, Error> {
        let mut txn = Transaction::new(catalog);
        txn.writes.put(key.to_owned(), value)?;
        txn.commit().await
    }

    #[tokio::test]
    async fn a_commit_without_conditions_changes_only_the_authorized_bucket() {
        let catalog = Arc::new(MemoryCatalog::default());
        let first = Bucket::default();
        write(&*catalog, "bone", &first).await.unwrap();
        let scope = BucketScope::new(catalog.clone(), "one", &first, None);
        assert_eq!(write(&scope, "oone\0a", &first).await, Ok(true));
        write(&*catalog, "bone", &first).await.unwrap();
        assert_eq!(write(&scope, "oone\0b", &first).await, Ok(true));
        assert!(write(&scope, "otwo\0a", &first).await.is_err());

        write(&*catalog, "bone", &Bucket { created_ms: 1, ..first.clone() }).await.unwrap();
        let before = catalog.snapshot();
        for key in ["bone", "lone", "+one", "oone\0a", "vone\0a\0v", "uone\0a\0u", "pu\0n"] {
            assert_eq!(write(&scope, key, &first).await, Err(Error::NoSuchBucket), "{key:?}");
        }
        assert_eq!(catalog.snapshot(), before);
        assert_eq!(write(&scope, "xgarbage", &first).await, Ok(true));
    }
}
