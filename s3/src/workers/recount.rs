//! Makes usage counters exact while requests go on: after an upgrade, after a rebuild, or on request.
//!
//! One export shows a counter and the rows that it should equal in the same state. Every later commit keeps
//! their difference, so adding it once corrects the counter. The bucket's row makes that happen only once.

use std::collections::{BTreeMap, HashMap};

use dulse_catalog::FeatureLevel;
use futures_util::TryStreamExt;

use crate::{
    error::{Error, Result},
    metadata::{
        buckets,
        codec::{self, Stored},
        keys::{self, ObjectPath, Table},
        rows::{Bucket, Metering, Object},
        store::Store,
        usage::Usage,
    },
};

/// Counts the buckets that have no exact counter.
pub(crate) async fn start_metering(store: &Store) -> Result<()> {
    mark(store, |bucket| bucket.metering == Metering::Off).await?;
    finish(store).await
}

/// Marks buckets for [`finish`]. From then on their commits add to their counters.
pub(crate) async fn mark(store: &Store, is_meant: fn(&Bucket) -> bool) -> Result<()> {
    store.now().await?;
    if !store.has_level(FeatureLevel::ACCESS_CONTROL) {
        return Ok(());
    }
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
    let (mut walk, mut names) = (store.walk(Table::Buckets.prefix()), Vec::new());
    while let Some(bucket) = walk.next::<Bucket>().await? {
        names.extend(is_meant(&bucket.value).then(|| keys::name_of(&bucket.key).to_owned()));
    }
    Ok(names)
}

/// Corrects the counters of the marked buckets. One whose settings change meanwhile stays marked.
pub(crate) async fn finish(store: &Store) -> Result<()> {
    if names(store, |bucket| bucket.metering == Metering::Counting).await?.is_empty() {
        return Ok(());
    }
    for (name, (stored, missing)) in differences(store).await? {
        let mut txn = store.begin();
        txn.require(&stored);
        let bucket = Bucket { metering: Metering::Exact, ..stored.value };
        missing.record(&mut txn.writes, &name, &bucket);
        txn.writes.put(stored.key, &bucket)?;
        txn.commit().await?;
    }
    Ok(())
}

/// Each marked bucket, and what its counter lacks. Counters sort first, then buckets, then their contents.
async fn differences(store: &Store) -> Result<BTreeMap<String, (Stored<Bucket>, Usage)>> {
    let (mut counters, mut marked) = (HashMap::new(), BTreeMap::new());
    let mut export = store.catalog().export().await?;
    while let Some((key, row)) = export.try_next().await? {
        let is_current = Table::Objects.contains(&key);
        if Table::Usage.contains(&key) {
            counters.insert(keys::name_of(&key).to_owned(), Usage::of_counter(Some(&row)));
        } else if Table::Buckets.contains(&key) {
            let (name, bucket) = (keys::name_of(&key), Stored::<Bucket>::decode(&key, &row)?);
            let missing = Usage::default().minus(counters.remove(name).unwrap_or_default());
            if bucket.value.metering == Metering::Counting {
                marked.insert(name.to_owned(), (bucket, missing));
            }
        } else if (is_current || Table::Versions.contains(&key))
            && let Some((_, missing)) = marked.get_mut(ObjectPath::of_row(&key).bucket)
        {
            let version = Usage::of_version(&codec::decode::<Object>(&key, &row.value)?);
            *missing = missing.plus(Usage { objects: is_current.into(), ..version });
        }
    }
    Ok(marked)
}
