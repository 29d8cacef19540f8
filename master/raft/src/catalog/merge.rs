//! Merges the rows in the catalog file with the unflushed changes into one ordered sequence.

use std::{io, sync::Arc};

use dulse_shared::wire::Row;

use super::{
    file::KeyedRow,
    view::{Cursor, View},
};

/// Unflushed rows in key order; `None` is a deletion.
pub(super) type UnflushedRows = Arc<[(Arc<str>, Option<Row>)]>;

/// An iterator over the file's rows with the unflushed changes applied, in key order, up to the end
/// of the file.
pub(super) struct MergedRows {
    changed: UnflushedRows,
    next_changed: usize,
    stored: Cursor,
    next_stored: Option<KeyedRow>,
}

impl MergedRows {
    pub(super) fn new(changed: UnflushedRows, view: &View, from: &str) -> io::Result<Self> {
        let next_changed = changed.partition_point(|(key, _)| &**key < from);
        let mut stored = view.cursor(from)?;
        Ok(Self { changed, next_changed, next_stored: stored.next()?, stored })
    }

    pub(super) fn next(&mut self) -> io::Result<Option<KeyedRow>> {
        loop {
            let stored_key = self.next_stored.as_ref().map(|(key, _)| key);
            let changed = self.changed.get(self.next_changed);
            let Some((key, row)) = changed.filter(|(key, _)| stored_key.is_none_or(|s| key <= s))
            else {
                return Ok(std::mem::replace(&mut self.next_stored, self.stored.next()?));
            };
            self.next_changed += 1;
            if stored_key == Some(key) {
                self.next_stored = self.stored.next()?;
            }
            if let Some(row) = row {
                return Ok(Some((key.clone(), row.clone())));
            }
        }
    }
}
