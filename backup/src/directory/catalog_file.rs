//! The catalog export: one `["key", "value"]` per line, in key order.
//!
//! It contains secret keys, so only its owner can read it.

use std::{io, path::Path};

use dulse_catalog::Export;
use dulse_shared::wire::FileDigest;
use futures_util::TryStreamExt;
use tokio::io::{AsyncWriteExt, BufWriter};

use super::{
    CatalogEntry,
    digest::{
        BUFFER_BYTES, {self},
    },
    files::remove,
    layers::{CatalogFiles, CatalogRows, OWNER_ONLY},
    names::CATALOG,
    published::read_manifest,
};

const FIRST_INCREMENT: &str = "catalog.1.jsonl";

pub(crate) async fn write(dir: &Path, mut export: Export) -> io::Result<CatalogEntry> {
    remove(&dir.join(CATALOG))?;
    let mut options = tokio::fs::File::options();
    let file =
        options.write(true).create_new(true).mode(OWNER_ONLY).open(dir.join(CATALOG)).await?;
    let mut file = BufWriter::with_capacity(BUFFER_BYTES, file);
    let mut written = FileDigest::default();
    let mut rows = 0;
    let failed = |problem| io::Error::other(format!("the catalog export failed: {problem}"));
    while let Some((key, row)) = export.try_next().await.map_err(failed)? {
        let mut line = serde_json::to_vec(&(key, row.value))?;
        line.push(b'\n');
        digest::append(&mut written, &line);
        file.write_all(&line).await?;
        rows += 1;
    }
    file.flush().await?;
    file.into_inner().sync_all().await?;
    Ok(CatalogEntry { file: written.into(), rows, references: 0, missing: 0 })
}

impl CatalogRows {
    /// Opens the catalog export in a backup directory, after verifying its checksums.
    pub fn open(dir: &Path, entry: &CatalogEntry) -> io::Result<Self> {
        let increments = match read_manifest(dir) {
            // A staged export has no manifest yet.
            Err(error)
                if error.kind() == io::ErrorKind::NotFound
                    && !dir.join(FIRST_INCREMENT).exists() =>
            {
                None
            }
            found => found?.increments,
        };
        CatalogFiles::open(dir, &increments.unwrap_or_default().catalog_files(entry))?
            .verified_rows()
    }
}
