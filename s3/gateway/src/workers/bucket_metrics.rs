//! Every bucket's usage and quota, for the command line, the metrics and the cluster page.

use std::collections::HashMap;

use dulse_s3_store::{
    error::Result,
    metadata::{
        bucket::usage::{self, Usage},
        keys::{self, Table},
        rows::{Bucket, Quota},
        store::Store,
    },
};
use dulse_shared::{net::metrics::Metrics, wire::S3Totals};
use parking_lot::Mutex;
use prometheus_client::metrics::{family::Family, gauge::Gauge};

/// The maximum number of buckets with metric series. The first ones by name get them.
const MAX_BUCKETS: usize = 1_000;
/// The maximum number of buckets that the cluster's totals include, so that counting does not
/// overload the catalog.
const MAX_COUNTED: usize = 10_000;

/// A bucket's usage and quota. The usage figures are `None` while the bucket is being counted.
#[derive(Clone, Debug)]
pub struct BucketUsage {
    /// The bucket's name.
    pub bucket: String,
    /// The total size of the bucket's current and noncurrent versions.
    pub bytes: Option<u64>,
    /// The number of current versions.
    pub objects: Option<u64>,
    /// The number of current and noncurrent versions, without delete markers.
    pub versions: Option<u64>,
    /// The bucket's quota.
    pub quota: Quota,
}

impl BucketUsage {
    pub fn new(name: &str, bucket: &Bucket, usage: Option<Usage>) -> Self {
        let field = |of: fn(Usage) -> i64| usage.map(|usage| of(usage).max(0).unsigned_abs());
        Self {
            bucket: name.to_owned(),
            bytes: field(|usage| usage.bytes),
            objects: field(|usage| usage.objects),
            versions: field(|usage| usage.versions),
            quota: bucket.quota.unwrap_or_default(),
        }
    }
}

/// The usage of the first `limit` buckets by name.
pub async fn list(store: &Store, limit: usize) -> Result<Vec<BucketUsage>> {
    let mut walk = store.walk(Table::Buckets.prefix());
    let mut listed = Vec::new();
    while listed.len() < limit {
        let buckets = walk.take::<Bucket>(200.min(limit - listed.len())).await?;
        if buckets.is_empty() {
            break;
        }
        let names = buckets.iter().map(|bucket| keys::name_of(&bucket.key));
        let keys: Vec<String> = names.clone().map(|name| Table::Usage.key(name)).collect();
        let counters = store.catalog().get(&keys).await?;
        for ((name, bucket), counter) in names.zip(&buckets).zip(counters) {
            let usage = usage::exact(&bucket.value, counter.as_ref());
            listed.push(BucketUsage::new(name, &bucket.value, usage));
        }
    }
    Ok(listed)
}

/// Adds up the buckets' counters for this gateway's reports to the masters. After a failure, the
/// reports have no totals.
pub(crate) async fn count_totals(store: &Store) -> Result<()> {
    let counted = list(store, MAX_COUNTED).await.map(|listed| {
        let mut totals = S3Totals::default();
        totals.buckets = listed.len() as u64;
        totals.objects = listed.iter().filter_map(|it| it.objects).fold(0, u64::saturating_add);
        totals.is_partial =
            listed.len() == MAX_COUNTED || listed.iter().any(|it| it.objects.is_none());
        totals
    });
    *store.progress.totals.lock() = counted.as_ref().ok().copied();
    counted.map(drop)
}

/// The `bucket` label of a metric series. Bucket names need no escaping.
type Labels = [(&'static str, String); 1];
type Field = fn(&BucketUsage) -> Option<u64>;

const SERIES: [(&str, &str, Field); 5] = [
    ("s3_bucket_bytes", "Size of current and noncurrent versions, by `bucket`", |it| it.bytes),
    ("s3_bucket_objects", "Current versions, by `bucket`", |it| it.objects),
    ("s3_bucket_versions", "Current and noncurrent versions, by `bucket`", |it| it.versions),
    ("s3_bucket_quota_bytes", "Size quota, if any, by `bucket`", |it| it.quota.max_bytes),
    ("s3_bucket_quota_versions", "Version quota, if any, by `bucket`", |it| it.quota.max_versions),
];

pub(crate) struct BucketMetrics {
    families: [Family<Labels, Gauge>; SERIES.len()],
    /// The names of the buckets that currently have metric series.
    shown: Mutex<Vec<String>>,
}

impl BucketMetrics {
    pub(crate) fn register(metrics: &Metrics) -> Self {
        let families = SERIES.map(|(name, help, _)| metrics.add(name, help, Family::default()));
        Self { families, shown: Mutex::default() }
    }

    /// Updates the metric series in place, so that no scrape misses one.
    pub(crate) async fn refresh(&self, store: &Store) -> Result<()> {
        let listed = list(store, MAX_BUCKETS).await?;
        let mut usages: HashMap<String, Option<&BucketUsage>> = HashMap::new();
        let names = listed.iter().map(|usage| usage.bucket.clone()).collect();
        usages.extend(
            std::mem::replace(&mut *self.shown.lock(), names).into_iter().map(|name| (name, None)),
        );
        usages.extend(listed.iter().map(|usage| (usage.bucket.clone(), Some(usage))));
        for (name, usage) in usages {
            let labels = [("bucket", name)];
            for (family, (.., field)) in self.families.iter().zip(SERIES) {
                match usage.and_then(field) {
                    Some(value) => drop(
                        family.get_or_create(&labels).set(value.try_into().unwrap_or(i64::MAX)),
                    ),
                    None => drop(family.remove(&labels)),
                }
            }
        }
        Ok(())
    }
}
