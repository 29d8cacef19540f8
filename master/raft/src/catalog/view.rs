//! Verified reads of one state of the catalog file.
//!
//! A corrupt key looks like an absent one, and a search that it misdirects ends next to it. A key
//! therefore counts as absent only if the two rows around it pass verification. A read of all rows
//! also verifies the digest.

use std::{
    io,
    ops::Bound::{Excluded, Included, Unbounded},
    sync::{Arc, OnceLock},
};

use dulse_catalog::{changes::log::SEGMENT_KEY, checksum::Digest, placement::PLACEMENT_KEY};
use dulse_shared::wire::Row;

use super::{
    corruption::{corrupt, failed, guarded},
    database::CatalogFile,
    file::{Header, KeyedRow, Range, StoredRow, Table},
    page_checksums::PageChecksums,
};

/// The keys whose lookups a view caches. Every commit reads them, and they are usually absent,
/// which is slow to verify.
const CACHED_KEYS: [&str; 2] = [PLACEMENT_KEY, SEGMENT_KEY];

/// A read-only view of the catalog file as of one redb commit. The default is a catalog that has no
/// file yet. Cloning is cheap.
#[derive(Clone, Default)]
pub(super) struct View {
    pub(super) header: Header,
    /// The table of rows, or `None` before the file's first commit.
    pub(super) table: Option<Arc<Table>>,
    pub(super) file: Option<Arc<CatalogFile>>,
    /// The cached result of looking up each of the [`CACHED_KEYS`].
    cached: Arc<[OnceLock<Option<Row>>; CACHED_KEYS.len()]>,
}

impl View {
    /// Opens a view of the latest commit of `file`.
    pub(super) fn of(file: impl Into<Arc<CatalogFile>>) -> io::Result<Self> {
        let file = file.into();
        let (header, table) = guarded(|| {
            let transaction = file.begin_read()?;
            if transaction.list_tables().map_err(failed)?.next().is_none() {
                return Ok((Header::default(), None));
            }
            Ok((Header::read(&transaction)?, Some(Arc::new(Table::open(&transaction)?))))
        })?;
        Ok(Self { header, table, file: Some(file), cached: Arc::default() })
    }

    pub(super) fn checksums(&self) -> Option<&Arc<PageChecksums>> {
        self.file.as_ref()?.checksums.as_ref()
    }

    /// Returns `result`, or a corruption error if any read of the file has met a damaged page. redb
    /// may ignore such a page, or answer later calls with an unrelated error.
    pub(super) fn unless_damaged<T>(&self, result: io::Result<T>) -> io::Result<T> {
        if self.checksums().is_some_and(|checksums| checksums.has_found_damage()) {
            return Err(corrupt("a database page is unreadable or fails its checksum"));
        }
        result
    }

    pub(super) fn row(&self, key: &str) -> io::Result<Option<Row>> {
        let Some((_, cached)) = CACHED_KEYS.iter().zip(&*self.cached).find(|(it, _)| **it == key)
        else {
            return self.look_up(key);
        };
        if let Some(known) = cached.get() {
            return Ok(known.clone());
        }
        let row = self.look_up(key)?;
        Ok(cached.get_or_init(|| row).clone())
    }

    fn look_up(&self, key: &str) -> io::Result<Option<Row>> {
        let Some(table) = &self.table else { return Ok(None) };
        match table.range(Included(key), Unbounded)?.forward()?.transpose()? {
            Some(next) if &*next.key == key => Ok(Some(next.row)),
            Some(next) if &*next.key < key => Err(out_of_order()),
            _ => verify_predecessor(table, key).map(|()| None),
        }
    }

    /// Returns a cursor over the rows from key `from` to the end of the file.
    pub(super) fn cursor(&self, from: &str) -> io::Result<Cursor> {
        let range = self.table.as_ref().map(|table| {
            verify_predecessor(table, from)?;
            table.range(Included(from), Unbounded)
        });
        Ok(Cursor {
            range: range.transpose()?,
            position: from.into(),
            is_from_start: from.is_empty(),
            seen: Digest::default(),
            view: self.clone(),
        })
    }

    /// Verifies and visits every row.
    pub(super) fn for_each(
        &self,
        mut visit: impl FnMut(&str, &Row) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut cursor = self.cursor("")?;
        while let Some((key, row)) = cursor.next()? {
            visit(&key, &row)?;
        }
        Ok(())
    }
}

fn verify_predecessor(table: &Table, key: &str) -> io::Result<()> {
    match table.range(Unbounded, Excluded(key))?.backward()?.transpose()? {
        Some(previous) if &*previous.key >= key => Err(out_of_order()),
        _ => Ok(()),
    }
}

fn out_of_order() -> io::Error {
    corrupt("keys are out of order")
}

/// An iterator over a view's rows, which verifies each row and the order of the keys.
pub(super) struct Cursor {
    range: Option<Range>,
    /// The last key returned, or the start key.
    position: Arc<str>,
    is_from_start: bool,
    seen: Digest,
    view: View,
}

impl Cursor {
    pub(super) fn next(&mut self) -> io::Result<Option<KeyedRow>> {
        let Some(range) = &mut self.range else { return Ok(None) };
        let Some(StoredRow { key, row, checksum }) = range.forward()?.transpose()? else {
            let expected = self.view.header.digest;
            let found = self.seen;
            if self.is_from_start && expected != found {
                let expected = expected.rows;
                let found = found.rows;
                return Err(corrupt(format!("digest mismatch, with {found} of {expected} rows")));
            }
            return Ok(None);
        };
        if key < self.position || (key == self.position && self.seen.rows > 0) {
            return Err(out_of_order());
        }
        self.position = key.clone();
        self.seen.add(checksum);
        Ok(Some((key, row)))
    }
}
