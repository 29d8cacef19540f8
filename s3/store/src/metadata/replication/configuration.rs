//! Storing and deleting a bucket's replication configuration.

use super::rules::Replication;
use crate::{
    error::{Error, Result},
    metadata::{
        bucket::buckets,
        codec::{self, Stored},
        events::targets::{self, Target},
        keys::{self, Table},
        rows::{Bucket, Versioning},
        store::Store,
    },
};

/// Replaces a bucket's replication configuration, and restarts the scan of its existing objects.
/// The `destination` id is taken from the target.
pub async fn put(store: &Store, name: &str, mut replication: Replication) -> Result<()> {
    replication.validate().map_err(Error::EventSetting)?;
    targets::check_name(&replication.target)?;
    // Anchor the commit, because from now on lifecycle rules must keep the versions that await
    // replication.
    let mut txn = store.begin().anchored();
    loop {
        let bucket = txn.get::<Bucket>(keys::bucket(name)).await?.ok_or(Error::NoSuchBucket)?.value;
        if bucket.versioning != Some(Versioning::Enabled) {
            return Err(Error::InvalidRequest("replication requires versioning: enable it first"));
        }
        let target = txn.get::<Target>(Table::Targets.key(&replication.target)).await?;
        let Stored { key, value: mut target, .. } =
            target.ok_or_else(|| unavailable(&replication))?;
        replication.destination = destination_of(&target, name, &bucket, &replication)?;
        target.restart_scan();
        txn.writes.put(key, &Target { subscribed: store.random(), ..target })?;
        let replication = Some(Box::new(replication.clone()));
        txn.writes.put(keys::bucket(name), &Bucket { replication, ..bucket })?;
        if txn.commit().await? {
            return Ok(());
        }
    }
}

/// Returns the target's destination id. Fails unless the target was defined for this very bucket,
/// and for the destination bucket that the rules name.
fn destination_of(
    target: &Target,
    name: &str,
    bucket: &Bucket,
    replication: &Replication,
) -> Result<u64> {
    let (endpoint, link) = (target.settings.endpoint.s3())
        .zip(target.link.as_ref())
        .filter(|(it, link)| it.source_bucket == name && link.bucket_ms == bucket.created_ms)
        .ok_or_else(|| unavailable(replication))?;
    if endpoint.bucket != replication.destination_bucket {
        return Err(Error::EventSetting(format!(
            "the destination of target {} is arn:aws:s3:::{}",
            replication.target, endpoint.bucket
        )));
    }
    Ok(link.destination)
}

fn unavailable(replication: &Replication) -> Error {
    Error::EventSetting(format!(
        "the target {} does not exist, or does not replicate this bucket: an operator defines it \
         with `dulse s3 target add --s3`",
        replication.target
    ))
}

/// Deletes a bucket's replication configuration. Versions keep their replication state, so that a
/// later configuration for the same target does not copy them again.
pub async fn delete(store: &Store, name: &str) -> Result<()> {
    let change = |bucket: &mut Bucket| {
        bucket.replication = None;
        Ok(())
    };
    buckets::edit(store, name, change).await
}

/// Returns a bucket's replication configuration, if the bucket exists and replicates to this
/// target.
pub async fn find(store: &Store, bucket: &str, target: &str) -> Result<Option<Replication>> {
    let bucket = codec::get::<Bucket>(store.catalog(), keys::bucket(bucket)).await?;
    let replication = bucket.and_then(|bucket| bucket.value.replication);
    Ok(replication.filter(|it| it.target == target).map(|it| *it))
}
