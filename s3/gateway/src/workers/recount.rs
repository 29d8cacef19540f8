//! Corrects the buckets' usage counters while requests continue: after an upgrade, after a rebuild,
//! or on request.
//!
//! One export shows a counter and the rows that it counts in the same state. Every later commit
//! preserves their difference, so adding that difference once corrects the counter. A condition on
//! the bucket's row ensures that it is added only once.

use std::collections::{BTreeMap, HashMap};

use dulse_catalog::Row;
use dulse_s3_store::{
    error::{Error, Result},
    metadata::{
        bucket::{buckets, usage::Usage},
        codec::{self, Stored},
        keys::{self, Table},
        rows::{Bucket, Metering, Object},
        store::Store,
    },
};
use futures_util::TryStreamExt;

/// Counts the buckets that have no exact counter.
pub(crate) async fn start_metering(store: &Store) -> Result<()> {
    mark(store, |bucket| bucket.metering == Metering::Off).await?;
    finish(store).await
}

/// Marks the buckets that `is_meant` selects to be recounted by [`finish`]. From then on, their
/// commits update their counters.
pub async fn mark(store: &Store, is_meant: fn(&Bucket) -> bool) -> Result<()> {
    let start = |bucket: &mut Bucket| {
        if is_meant(bucket) {
            bucket.metering = Metering::Counting;
        }
        Ok(())
    };
    for name in names(store, is_meant).await? {
        match buckets::edit(store, &name, start).await {
            Ok(()) | Err(Error::NoSuchBucket) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

async fn names(store: &Store, is_meant: fn(&Bucket) -> bool) -> Result<Vec<String>> {
    let mut walk = store.walk(Table::Buckets.prefix());
    let mut names = Vec::new();
    while let Some((key, row)) = walk.next_row().await? {
        // The lifecycle worker reports an invalid bucket.
        let is_listed = codec::decode(&key, &row.value).is_ok_and(|bucket| is_meant(&bucket));
        names.extend(is_listed.then(|| keys::name_of(&key).to_owned()));
    }
    Ok(names)
}

/// Corrects the counters of the marked buckets. A bucket stays marked if its settings change in the
/// meantime, or if it has an invalid row, which is reported after the other buckets are done.
pub async fn finish(store: &Store) -> Result<()> {
    if names(store, |bucket| bucket.metering == Metering::Counting).await?.is_empty() {
        return Ok(());
    }
    let mut count = Count::default();
    let mut result = Ok(());
    let mut export = store.catalog().export().await?;
    while let Some((key, row)) = export.try_next().await? {
        result = count.add(&key, &row).and(result);
    }
    for (name, (stored, missing)) in count.marked {
        let mut txn = store.begin();
        txn.require(&stored);
        let bucket = Bucket { metering: Metering::Exact, ..stored.value };
        missing.record(&mut txn.writes, &name, &bucket);
        txn.writes.put(stored.key, &bucket)?;
        txn.commit().await?;
    }
    result
}

#[derive(Default)]
struct Count {
    counters: HashMap<String, Usage>,
    /// Each marked bucket's row, and the correction to add to its counter.
    marked: BTreeMap<String, (Stored<Bucket>, Usage)>,
}

impl Count {
    /// Adds the export's next row. Counters sort first, then buckets, then their contents.
    fn add(&mut self, key: &str, row: &Row) -> Result<()> {
        let name = keys::name_of(key);
        let is_current = Table::Objects.contains(key);
        if Table::Usage.contains(key) {
            self.counters.insert(name.to_owned(), Usage::of_counter(Some(row)));
        } else if Table::Buckets.contains(key) {
            let bucket = Stored::<Bucket>::decode(key, row)?;
            let missing = Usage::default().minus(self.counters.remove(name).unwrap_or_default());
            if bucket.value.metering == Metering::Counting {
                self.marked.insert(name.to_owned(), (bucket, missing));
            }
        } else if (is_current || Table::Versions.contains(key))
            && let Some((_, missing)) = self.marked.get_mut(name)
        {
            let object = match codec::decode::<Object>(key, &row.value) {
                Ok(object) => object,
                Err(error) => {
                    self.marked.remove(name);
                    return Err(error);
                }
            };
            *missing =
                missing.plus(Usage { objects: is_current.into(), ..Usage::of_version(&object) });
        }
        Ok(())
    }
}
