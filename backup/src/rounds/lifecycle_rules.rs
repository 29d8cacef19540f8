//! The lifecycle rules that a restore brings back. A wrong rule may have caused the very loss that
//! the restore is meant to undo.

use std::{fmt, sync::Arc};

use dulse_catalog::Catalog;
use dulse_s3_store::metadata::{
    bucket::lifecycle,
    codec,
    keys::{self, Table},
    rows::Bucket,
};
use dulse_shared::process::{Exit, failed};

use crate::directory::CatalogFiles;

/// The maximum number of rules that a message lists for one bucket, which may have a thousand.
const MAX_NAMED: usize = 20;

/// The enabled lifecycle rules of one bucket.
pub struct EnabledRules {
    bucket: String,
    ids: Vec<String>,
}

impl EnabledRules {
    /// Finds the buckets in a backup that have enabled lifecycle rules. Blocks on file reads.
    pub(crate) fn in_backup(catalog: &CatalogFiles) -> Result<Vec<Self>, Exit> {
        let mut found = Vec::new();
        for row in catalog.rows_from(&Table::Buckets.prefix()).map_err(failed)? {
            let (key, value) = row.map_err(failed)?;
            if !Table::Buckets.contains(&key) {
                break;
            }
            let bucket: Bucket = codec::decode(&key, &value).map_err(failed)?;
            if lifecycle::has_enabled_rules(&bucket) {
                // A bucket whose rules cannot be parsed is still reported, without their ids.
                let rules = lifecycle::rules(&bucket).unwrap_or_default();
                let ids = rules.into_iter().map(|rule| rule.id).collect();
                found.push(Self { bucket: keys::name_of(&key).to_owned(), ids });
            }
        }
        Ok(found)
    }

    /// Whether the bucket has enabled rules in a running cluster.
    pub async fn are_enabled_in(&self, catalog: &dyn Catalog) -> Result<bool, Exit> {
        let bucket = codec::get::<Bucket>(catalog, keys::bucket(&self.bucket)).await;
        Ok(bucket.map_err(failed)?.is_some_and(|it| lifecycle::has_enabled_rules(&it.value)))
    }
}

impl fmt::Display for EnabledRules {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let named: Vec<String> =
            self.ids.iter().take(MAX_NAMED).map(|id| format!("{id:?}")).collect();
        let more = if self.ids.len() > MAX_NAMED { ", ..." } else { "" };
        write!(f, "the lifecycle rules of bucket {} ({}{more})", self.bucket, named.join(", "))
    }
}

/// Returns a bucket's row with its lifecycle rules disabled. Any other row is returned unchanged.
pub(crate) fn with_rules_disabled(key: &str, value: Arc<str>) -> Result<Arc<str>, Exit> {
    if !Table::Buckets.contains(key) {
        return Ok(value);
    }
    let mut bucket: Bucket = codec::decode(key, &value).map_err(failed)?;
    if !lifecycle::has_enabled_rules(&bucket) {
        return Ok(value);
    }
    lifecycle::disable_rules(&mut bucket);
    codec::encode(&bucket).map_err(failed)
}
