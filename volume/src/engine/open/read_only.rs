//! Loads the needle map of files that must not change, such as a backup's.

use std::io;

use super::{
    files::Files,
    walk::{IndexRows, Walked, walk},
};
use crate::{
    engine::{
        log::{end_of_data, load_rows, sidecar::FileFacts},
        map::NeedleMap,
    },
    format::record_len,
};

impl Files {
    /// Builds the needle map from the index, and from the records after its last row. If
    /// `idx_crc32c` is given, the index must match it, because a lost row would bring back an
    /// earlier version of its needle.
    pub(crate) fn load_map(
        &self,
        facts: Option<FileFacts>,
        idx_crc32c: Option<u32>,
    ) -> io::Result<NeedleMap> {
        let subject = self.subject(facts);
        let version = self.superblock.version;
        let mut walked = Walked::default();
        let mut indexed_end = subject.first();
        let (idx_len, computed) = load_rows(&*self.idx, self.width, 0..self.idx.len()?, |row| {
            let len = record_len(row.size.body_len(), version);
            indexed_end = indexed_end.max(row.offset.as_bytes().saturating_add(len));
            walked.enter(&row, version);
        })?;
        if let Some(expected) = idx_crc32c.filter(|expected| *expected != computed) {
            let message = format!(
                "checksum mismatch in the index: expected {expected:08x}, computed {computed:08x}"
            );
            return Err(io::Error::new(io::ErrorKind::InvalidData, message));
        }
        if indexed_end < self.dat_len {
            let rows = IndexRows { from: idx_len, is_sure: false };
            walked = walk(&subject, walked, indexed_end, rows, &mut |_| Ok(()))?;
            if end_of_data(&*self.dat, walked.end, self.dat_len)? > walked.end {
                tracing::warn!(
                    volume = %self.name.id,
                    "the records from offset {} on are corrupt, and their changes are not served",
                    walked.end
                );
            }
        }
        Ok(walked.into_map(version).0)
    }
}
