//! The digest of a migrated catalog. It omits revisions, which differ between back ends.

use dulse_catalog::{Catalog, Problem};
use futures_util::TryStreamExt;
use ring::digest::{Context, SHA256};

use super::progress::Migrated;
use crate::selection::is_local;

pub(super) async fn digest(catalog: &dyn Catalog) -> Result<Migrated, Problem> {
    let mut rows = 0;
    let mut export = catalog.export().await?;
    let mut sha256 = Context::new(&SHA256);
    while let Some((key, row)) = export.try_next().await? {
        if !is_local(&key) {
            for text in [&key, &row.value] {
                sha256.update(&(text.len() as u64).to_be_bytes());
                sha256.update(text.as_bytes());
            }
            rows += 1;
        }
    }
    let hex = hex_simd::encode_to_string(sha256.finish(), hex_simd::AsciiCase::Lower);
    Ok(Migrated { rows, digest: hex })
}
