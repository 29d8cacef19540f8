//! The catalog export: one `["key", "value"]` per line, in key order.
//!
//! It contains secret keys, so only its owner can read it.

use std::{
    fs::File,
    io::{self, BufRead, BufReader, Read},
    path::Path,
    sync::Arc,
};

use dulse_catalog::Export;
use dulse_shared::wire::FileDigest;
use futures_util::{TryStreamExt, future::BoxFuture};
use tokio::io::{AsyncWriteExt, BufWriter};

use super::{
    CatalogEntry,
    digest::{self, BUFFER_BYTES},
};

pub(crate) const CATALOG: &str = "catalog.jsonl";
const OWNER_ONLY: u32 = 0o600;
/// Far more than the largest commit with every character escaped.
const MAX_LINE_BYTES: u64 = 16 << 20;

pub(crate) fn write(dir: &Path, mut export: Export) -> BoxFuture<'_, io::Result<CatalogEntry>> {
    Box::pin(async move {
        let mut options = tokio::fs::File::options();
        let file =
            options.write(true).create_new(true).mode(OWNER_ONLY).open(dir.join(CATALOG)).await?;
        let mut file = BufWriter::with_capacity(BUFFER_BYTES, file);
        let (mut written, mut rows) = (FileDigest::default(), 0);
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
    })
}

/// The keys and values of an export.
#[derive(Debug)]
pub struct CatalogRows(BufReader<File>);

impl CatalogRows {
    /// Opens the export in a directory, after verifying its checksum.
    pub fn open(dir: &Path, entry: &CatalogEntry) -> io::Result<Self> {
        let path = dir.join(CATALOG);
        entry.file.verify(&path)?;
        Ok(Self(BufReader::with_capacity(BUFFER_BYTES, File::open(path)?)))
    }
}

impl Iterator for CatalogRows {
    type Item = io::Result<(String, Arc<str>)>;

    fn next(&mut self) -> Option<Self::Item> {
        let mut line = Vec::new();
        match (&mut self.0).take(MAX_LINE_BYTES).read_until(b'\n', &mut line) {
            Ok(0) => None,
            Ok(_) => Some(serde_json::from_slice(&line).map_err(Into::into)),
            Err(error) => Some(Err(error)),
        }
    }
}
