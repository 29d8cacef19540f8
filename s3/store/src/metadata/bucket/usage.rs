//! Each bucket's usage counter, and the quota that is checked against it.
//!
//! The commit that adds or removes a version also adds to the counter, which never causes a
//! conflict. It does so if and only if the bucket's row, on which the commit is conditional, says
//! that the bucket is metered.

use dulse_catalog::{Row, counter};

use crate::{
    error::{Error, Result},
    metadata::{
        codec,
        keys::{self, Table},
        rows::{Bucket, Metering, Object, Quota},
        store::Store,
        transaction::{Transaction, Writes},
    },
};

/// An upload counts as large if it takes more than the remaining quota divided by this. It then
/// commits only if no other large upload has committed since its quota check. Smaller uploads have
/// no such condition.
const UNCHECKED_FRACTION: i64 = 1_024;

/// The amount that a bucket holds, or a change to it. Delete markers and unfinished uploads do not
/// count.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Usage {
    /// The number of current versions.
    pub objects: i64,
    /// The number of current and noncurrent versions.
    pub versions: i64,
    pub bytes: i64,
}

impl Usage {
    pub fn of_counter(row: Option<&Row>) -> Self {
        let [objects, versions, bytes] = counter::parse(row.map_or("", |row| &row.value));
        Self { objects, versions, bytes }
    }

    /// Returns the usage of one version, which does not depend on whether it is current: `objects`
    /// is always 0.
    pub fn of_version(object: &Object) -> Self {
        Self { objects: 0, versions: (!object.is_marker).into(), bytes: object.size.cast_signed() }
    }

    pub fn plus(self, other: Self) -> Self {
        Self {
            objects: self.objects.saturating_add(other.objects),
            versions: self.versions.saturating_add(other.versions),
            bytes: self.bytes.saturating_add(other.bytes),
        }
    }

    pub fn minus(self, other: Self) -> Self {
        self.plus(Self { objects: -other.objects, versions: -other.versions, bytes: -other.bytes })
    }

    /// Adds this change to a bucket's counter.
    pub fn record(self, writes: &mut Writes, name: &str, bucket: &Bucket) {
        if bucket.metering != Metering::Off && self != Self::default() {
            writes.add(Table::Usage.key(name), &[self.objects, self.versions, self.bytes]);
        }
    }
}

/// Reads a bucket and its usage. The usage is `None` until it has been counted in full.
pub async fn find(store: &Store, name: &str) -> Result<(Bucket, Option<Usage>)> {
    let keys = [keys::bucket(name), Table::Usage.key(name)];
    let [bucket, counter] = codec::lookup(store.catalog(), keys).await?;
    let bucket = bucket.decode::<Bucket>()?.ok_or(Error::NoSuchBucket)?.value;
    let usage = exact(&bucket, counter.row.as_ref());
    Ok((bucket, usage))
}

pub fn exact(bucket: &Bucket, counter: Option<&Row>) -> Option<Usage> {
    (bucket.metering == Metering::Exact).then(|| Usage::of_counter(counter))
}

/// Fails if a change would take a bucket beyond its quota. A change that frees space is always
/// allowed.
pub async fn enforce_quota(
    txn: &mut Transaction<'_>,
    name: &str,
    quota: Quota,
    change: Usage,
) -> Result<()> {
    let keys = [Table::Usage.key(name), keys::large_uploads(name)];
    let [counter, large_uploads] = codec::lookup(txn.catalog, keys).await?;
    let mut is_large = false;
    let usage = Usage::of_counter(counter.row.as_ref());
    for (unit, limit, used, added) in [
        ("bytes", quota.max_bytes, usage.bytes, change.bytes),
        ("versions", quota.max_versions, usage.versions, change.versions),
    ] {
        let Some(limit) = limit.filter(|_| added > 0) else { continue };
        let left = i64::try_from(limit).unwrap_or(i64::MAX).saturating_sub(used);
        if added > left {
            return Err(Error::QuotaExceeded(format!(
                "the upload would exceed the quota of bucket {name}, which is {limit} {unit}: \
                 delete objects or noncurrent versions, or have the quota raised"
            )));
        }
        is_large |= added > left / UNCHECKED_FRACTION;
    }
    if is_large {
        txn.require_unchanged(&large_uploads);
        txn.writes.add(large_uploads.key, &[1]);
    }
    Ok(())
}

/// Sets or removes a bucket's quota. A quota below the current usage stops growth, but deletes
/// nothing.
pub async fn set_quota(store: &Store, name: &str, quota: Option<Quota>) -> Result<()> {
    let change = |bucket: &mut Bucket| {
        if quota.is_some() && bucket.metering != Metering::Exact {
            return Err(Error::InvalidBucketState(
                "the bucket's usage is still being counted: try again in a minute, or run `dulse \
                 s3 usage --recount`",
            ));
        }
        bucket.quota = quota;
        Ok(())
    };
    super::buckets::edit(store, name, change).await
}
