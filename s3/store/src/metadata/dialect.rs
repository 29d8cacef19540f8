//! The store's dialect: whether it follows AWS or MinIO where the two differ. A store without a
//! dialect row follows AWS.
//!
//! MinIO's dialect drops the leading slash of a key, applies bucket policies only to anonymous
//! requests, ignores the ACL headers of uploads, expires abandoned multipart uploads, and refuses
//! to create an existing bucket again. The dialect is a row and not a flag, so that every gateway
//! and every backup has it.

use std::{sync::atomic::Ordering, time::Duration};

use serde::{Deserialize, Serialize};

use super::{
    access::identity::Dialect,
    codec::{self, RowValue, Stored},
    keys::Table,
    rows::Bucket,
    store::Store,
};
use crate::error::Result;

/// How long a gateway may apply a bucket policy in the dialect that it last read.
pub const MAX_CACHE_AGE: Duration = Duration::from_secs(1);
/// The default time after which an idle multipart upload expires. It is MinIO's default for
/// `stale_uploads_expiry`.
const UPLOAD_EXPIRY: Duration = Duration::from_secs(24 * 3_600);

#[derive(Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct DialectRow {
    dialect: Dialect,
    /// The time after which an idle multipart upload expires, or `None` for MinIO's default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    upload_expiry_secs: Option<u64>,
}

impl RowValue for DialectRow {
    const NEWEST_FORMAT: u32 = 6;
}

impl DialectRow {
    fn upload_expiry(self) -> Duration {
        self.upload_expiry_secs.map_or(UPLOAD_EXPIRY, Duration::from_secs)
    }
}

async fn find(store: &Store) -> Result<Option<Stored<DialectRow>>> {
    codec::get(store.catalog(), Table::Dialect.prefix()).await
}

pub async fn read(store: &Store) -> Result<Dialect> {
    Ok(find(store).await?.map(|row| row.value.dialect).unwrap_or_default())
}

/// Whether the store's dialect was set explicitly, either at its creation or by an operator.
pub async fn is_chosen(store: &Store) -> Result<bool> {
    Ok(find(store).await?.is_some())
}

/// Whether a request can name this object key in the given dialect. MinIO's dialect drops a leading
/// slash.
pub fn is_reachable(dialect: Dialect, key: &str) -> bool {
    dialect == Dialect::Aws || !key.starts_with('/')
}

/// Makes [`record_if_new`] choose MinIO's dialect. Call it before the gateway's workers start.
pub fn request_minio(store: &Store) {
    store.is_for_minio.store(true, Ordering::Relaxed);
}

/// Stores the requested dialect if no gateway has run on the catalog yet. A gateway calls this
/// before it first stores trusted time, so that a crash cannot leave a new store looking like an
/// existing one.
pub async fn record_if_new(store: &Store) -> Result<()> {
    if !store.is_for_minio.load(Ordering::Relaxed) {
        return Ok(());
    }
    let mut txn = store.begin();
    loop {
        let rows = txn.lookup([Table::Dialect.prefix(), Table::Clock.prefix()]).await?;
        if rows.iter().any(|found| found.row.is_some())
            || !txn.first::<Bucket>(Table::Buckets.prefix(), 1).await?.is_empty()
        {
            return Ok(());
        }
        let record = DialectRow { dialect: Dialect::Minio, ..DialectRow::default() };
        txn.writes.put(Table::Dialect.prefix(), &record)?;
        if txn.commit().await? {
            return Ok(());
        }
    }
}

/// Returns the store's dialect, after first recording the requested one if the store is new. Use
/// this while the gateway may still be starting.
pub async fn settle(store: &Store) -> Result<Dialect> {
    record_if_new(store).await?;
    read(store).await
}

/// Sets the store's dialect. The caller must check that the existing object keys and bucket
/// policies are valid in it.
pub async fn set(store: &Store, dialect: Dialect) -> Result<()> {
    edit(store, |record| Some(DialectRow { dialect, ..record.unwrap_or_default() })).await
}

/// Sets the time after which idle multipart uploads expire, which applies only in MinIO's dialect.
/// Does nothing if the store has no dialect row.
pub async fn set_upload_expiry(store: &Store, expiry: Duration) -> Result<()> {
    let upload_expiry_secs = Some(expiry.as_secs());
    edit(store, |record| Some(DialectRow { upload_expiry_secs, ..record? })).await
}

/// Applies `change` to the dialect row, unless it returns `None`. The commit is anchored against a
/// rollback, because a new dialect or expiry can keep uploads longer.
async fn edit(
    store: &Store,
    change: impl Fn(Option<DialectRow>) -> Option<DialectRow>,
) -> Result<()> {
    let mut txn = store.begin().anchored();
    loop {
        let before = txn.get::<DialectRow>(Table::Dialect.prefix()).await?.map(|row| row.value);
        let Some(record) = change(before) else { return Ok(()) };
        if Some(record) != before {
            txn.writes.put(Table::Dialect.prefix(), &record)?;
        }
        if txn.commit().await? {
            return Ok(());
        }
    }
}

/// Returns how long a multipart upload that no lifecycle rule covers may go without a new part,
/// together with the row that says so. `None` in AWS's dialect.
pub async fn upload_expiry(store: &Store) -> Result<Option<Stored<Duration>>> {
    let row = find(store).await?.filter(|row| row.value.dialect == Dialect::Minio);
    Ok(row.map(|row| Stored {
        value: row.value.upload_expiry(),
        key: row.key,
        revision: row.revision,
    }))
}

/// Returns the expiry of idle multipart uploads that applies, or would apply, in MinIO's dialect.
pub async fn configured_upload_expiry(store: &Store) -> Result<Duration> {
    Ok(find(store).await?.map(|row| row.value).unwrap_or_default().upload_expiry())
}
