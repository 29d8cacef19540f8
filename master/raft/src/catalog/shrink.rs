//! Returns the space of deleted rows to the file system, because redb only reuses that space within
//! its file.

use std::{fs, io, os::unix::fs::MetadataExt};

use tokio_util::sync::CancellationToken;

use super::rows::Catalog;

/// The ratio of file size to row bytes above which the file is rewritten. A newly written file has
/// up to half this ratio.
const MAX_OVERHEAD: u64 = 6;
const MIN_FILE_BYTES: u64 = 16 << 20;
/// The maximum row bytes of a file that is rewritten. Nothing is flushed during a rewrite, so a
/// longer one would delay commits.
const MAX_REWRITTEN_BYTES: u64 = 256 << 20;
/// The bytes that a row takes in the file besides its key and value: the revision, the checksum and
/// redb's offsets.
pub(super) const ROW_OVERHEAD_BYTES: u64 = 20;

impl Catalog {
    /// The space that the catalog file takes on its disk. This call blocks.
    pub(crate) fn file_bytes(&self) -> u64 {
        fs::metadata(&self.0.path).map_or(0, |file| file.blocks() * 512)
    }

    /// Rewrites the catalog file if it is mostly free pages. `row_bytes` is the size of its rows,
    /// as a scrub has found it. This call blocks.
    pub(crate) fn shrink(&self, row_bytes: u64, stop: &CancellationToken) -> io::Result<()> {
        if row_bytes <= MAX_REWRITTEN_BYTES
            && self.file_bytes() > MIN_FILE_BYTES.max(row_bytes * MAX_OVERHEAD)
        {
            self.migrate(stop)?;
            tracing::info!("rewrote the catalog file, to free the space of deleted rows");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use dulse_shared::wire::{Commit, FeatureLevel};

    use super::*;
    use crate::catalog::CATALOG_FILE;

    #[test]
    fn the_file_shrinks_after_a_mass_delete_and_keeps_the_other_rows() {
        let dir = tempfile::tempdir().unwrap();
        let stop = CancellationToken::new();
        let file = || fs::metadata(dir.path().join(CATALOG_FILE)).unwrap();
        let catalog = Catalog::open(dir.path(), 0..=0).unwrap();
        catalog.raise_level(FeatureLevel::HIGHEST);
        let commit = |entry, rows: Vec<_>| {
            catalog.apply(entry, &[Commit { rows, ..Commit::default() }]).unwrap();
            catalog.flush().unwrap();
        };
        commit(
            1,
            (0..8_000).map(|n| (format!("{n:04}"), Some("v".repeat(3_000).into()))).collect(),
        );
        let full = file();
        catalog.shrink(catalog.scrub().unwrap(), &stop).unwrap();
        assert_eq!(file().ino(), full.ino());

        commit(
            2,
            (0..8_000).filter(|n| n % 100 != 99).map(|n| (format!("{n:04}"), None)).collect(),
        );
        assert!(file().blocks() > full.blocks() / 2);
        catalog.shrink(catalog.scrub().unwrap(), &stop).unwrap();
        assert!(file().blocks() < full.blocks() / 10);
        commit(3, vec![("new".to_owned(), Some("row".into()))]);
        drop(catalog);
        let reopened = Catalog::open(dir.path(), 3..=3).unwrap();
        let rows = reopened.rows(&["0098", "0099", "7999", "new"].map(str::to_owned)).unwrap();
        let revisions: Vec<_> = rows.iter().map(|row| Some(row.as_ref()?.revision)).collect();
        assert_eq!(revisions, [None, Some(1), Some(1), Some(3)]);
    }
}
