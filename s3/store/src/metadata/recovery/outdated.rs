//! The marker of an outdated catalog: one that was rolled back, or has diverged from the volumes. A
//! rebuild removes the marker.
//!
//! Such a catalog may have lifecycle rules that were since removed, and uploads that were since
//! completed, so it must not cause any needle to be deleted.

use dulse_catalog::Catalog;
use dulse_shared::wire::OUTDATED_KEY;
use serde::{Deserialize, Serialize};

use crate::{
    error::Result,
    metadata::{
        codec::{self, RowValue, Stored},
        transaction::Transaction,
        walk::Walk,
    },
};

pub const MESSAGE: &str = "the S3 catalog is older than the volumes or has diverged from them, so \
    lifecycle rules, garbage collection and purges are paused: run `dulse s3 rebuild --replace`";

#[derive(Debug, Serialize, Deserialize)]
pub struct Marker {
    /// Whether the health report shows the outdated catalog even if it has no buckets.
    #[serde(default)]
    pub is_urgent: bool,
}

impl RowValue for Marker {}

/// Reads the marker of an outdated catalog, as far as it is known now, without anchoring the
/// catalog first.
pub async fn marker(catalog: &dyn Catalog) -> Result<Option<Stored<Marker>>> {
    Walk::new(catalog, OUTDATED_KEY.to_owned()).next().await
}

/// Whether the catalog is not outdated, so that background work may delete. The lookup also anchors
/// the catalog against a rollback, and fails while it cannot.
pub async fn is_current(catalog: &dyn Catalog) -> Result<bool> {
    let [marker] = codec::lookup(catalog, [OUTDATED_KEY.to_owned()]).await?;
    Ok(marker.row.is_none())
}

pub fn require_current(txn: &mut Transaction<'_>) {
    txn.require_absent(OUTDATED_KEY.to_owned());
}
