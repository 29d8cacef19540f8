//! The digest by which two back ends are compared. It omits revisions, which differ between back ends.

use std::sync::atomic::{AtomicU64, Ordering};

use dulse_catalog::{Catalog, Problem};
use futures_util::TryStreamExt;
use ring::digest::{Context, SHA256};

use crate::selection::is_local;

/// The number of rows, and the SHA-256 of their keys and values in hexadecimal. `rows` counts them from 0.
pub(super) async fn digest(
    catalog: &dyn Catalog,
    rows: &AtomicU64,
) -> Result<(u64, String), Problem> {
    let (mut export, mut sha256) = (catalog.export().await?, Context::new(&SHA256));
    while let Some((key, row)) = export.try_next().await? {
        if !is_local(&key) {
            for text in [&key, &row.value] {
                sha256.update(&(text.len() as u64).to_be_bytes());
                sha256.update(text.as_bytes());
            }
            rows.fetch_add(1, Ordering::Relaxed);
        }
    }
    let hex = sha256.finish().as_ref().iter().map(|byte| format!("{byte:02x}")).collect();
    Ok((rows.load(Ordering::Relaxed), hex))
}
