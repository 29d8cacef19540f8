//! The marker of a catalog whose lineage differs from the volumes'. A rebuild removes it.
//!
//! Such a catalog may have lifecycle rules that were removed and uploads that were completed since, so no
//! needle is deleted on its word.

use dulse_catalog::Catalog;
use dulse_shared::wire::OUTDATED_KEY;
use serde::{Deserialize, Serialize};

use super::{
    codec::{self, RowValue, Stored},
    transaction::Transaction,
    walk::Walk,
};
use crate::error::Result;

pub const MESSAGE: &str = "the S3 catalog is older than the volumes or has diverged from them, so \
    lifecycle rules, garbage collection and purges are paused: run `dulse s3 rebuild --replace`";

#[derive(Debug, Serialize, Deserialize)]
pub struct Marker {
    /// Whether health reports it even if the catalog has no buckets.
    #[serde(default)]
    pub is_urgent: bool,
}

impl RowValue for Marker {}

/// The marker, as far as the masters know now.
pub async fn marker(catalog: &dyn Catalog) -> Result<Option<Stored<Marker>>> {
    Walk::new(catalog, OUTDATED_KEY.to_owned()).next().await
}

/// Whether background work may delete. The lookup anchors the catalog, and fails while it cannot.
pub async fn is_current(catalog: &dyn Catalog) -> Result<bool> {
    let [marker] = codec::lookup(catalog, [OUTDATED_KEY.to_owned()]).await?;
    Ok(marker.row.is_none())
}

pub fn require_current(txn: &mut Transaction<'_>) {
    txn.require_absent(OUTDATED_KEY.to_owned());
}
