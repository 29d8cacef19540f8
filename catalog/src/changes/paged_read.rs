//! Reads all rows, or the rows that changed before a cut, from a new snapshot for each page.
//!
//! Invariant: if a row that was read differs from the catalog's, the log has its key since the cut,
//! or the slot's token is gone. That holds across a rollback too, because each snapshot also shows
//! the keys that changed since the token was written, and those of its own rows are logged again.

use std::{
    collections::{BTreeSet, VecDeque},
    sync::Arc,
};

use dulse_shared::wire::{Code, Item, Page, Problem, Row, Scan};

use crate::changes::{
    log::{
        SLOTS_KEY, {self},
    },
    reader::{Change, Cut, Position, Reader, truncated},
    slots::{Slots, update},
    walk::{Step, Walk},
};

/// The number of rows, and of log records, that one snapshot reads at most.
const PAGE_ROWS: usize = if cfg!(test) { 4 } else { 1_000 };
/// The number of log records below which their rows are read from one snapshot, and not in pages.
const FEW_RECORDS: usize = if cfg!(test) { 3 } else { 64 };
/// The number of late records at which their segment is closed, so that later pages need not read
/// them again. Closing a segment makes the batches that are in flight retry.
const MANY_LATE_RECORDS: usize = if cfg!(test) { 3 } else { 256 };
/// How often a page is read before giving up, if its late records never fit into one page.
const MAX_ATTEMPTS: usize = 20;
/// A key that sorts after every key that S3 writes.
const END: &str = "\u{10ffff}\u{10ffff}";

/// The rows that have not been read yet.
enum Remainder {
    RowsFrom(Option<String>),
    Changes(Walk),
}

pub(crate) struct PagedRead<'a> {
    reader: Reader<'a>,
    /// The cut after which the rows are read, with the current token of its slot.
    cut: Cut,
    /// The first segment that may have commits after the token. Its records, and those of later
    /// segments, are *late*.
    late_segment: u64,
    remainder: Remainder,
    fetched: VecDeque<Change>,
    /// The size of the copy before this read.
    copy_bytes: u64,
    read_bytes: u64,
}

impl<'a> PagedRead<'a> {
    /// Returns `None` if one snapshot is the better way: the back end does not suffer from it, or
    /// few rows have changed.
    pub(crate) async fn open(
        reader: Reader<'a>,
        cut: Cut,
        copy_bytes: u64,
    ) -> Result<Option<Self>, Problem> {
        let since = cut.previous.map(|slot| slot.segment);
        let end = log::segment_start(cut.segment);
        let backlog = since.map(|segment| scan_of(log::segment_start(segment), &end, FEW_RECORDS));
        let Some((_, pages)) = reader.catalog.read_together(&[], backlog.as_slice()).await? else {
            return Ok(None);
        };
        if pages.first().is_some_and(|backlog| backlog.next.is_none()) {
            return Ok(None);
        }
        let remainder = match since {
            Some(segment) => Remainder::Changes(Walk::since(segment)),
            None => Remainder::RowsFrom(Some(String::new())),
        };
        Ok(Some(Self {
            reader,
            cut,
            late_segment: cut.segment,
            remainder,
            fetched: VecDeque::new(),
            copy_bytes,
            read_bytes: 0,
        }))
    }

    /// The position from which the log makes the rows that were read consistent.
    pub(crate) fn position(&self) -> Position {
        self.cut.position
    }

    /// The size of the copy, as far as it is known. The log may grow as large.
    pub(crate) fn copy_bytes(&self) -> u64 {
        self.copy_bytes.max(self.read_bytes)
    }

    /// Returns the next row, or `None` at the end. Without a previous position, rows come in key
    /// order.
    pub(crate) async fn next_change(&mut self) -> Result<Option<Change>, Problem> {
        while self.fetched.is_empty() {
            match &mut self.remainder {
                Remainder::RowsFrom(from) => {
                    let Some(from) = from.take() else { break };
                    self.fetch_rows_from(from).await?;
                }
                Remainder::Changes(walk) => match walk.next_step() {
                    Some(Step::Records { from, limit }) => self.fetch_records(from, limit).await?,
                    Some(Step::Rows(keys)) => self.fetch_rows_of(keys).await?,
                    None => break,
                },
            }
        }
        Ok(self.fetched.pop_front())
    }

    async fn fetch_rows_from(&mut self, from: String) -> Result<(), Problem> {
        let (_, page) = self.read(&[], Some(scan_of(from, END, PAGE_ROWS))).await?;
        let past_log =
            |key: String| if log::segment_of(&key).is_some() { log::END.to_owned() } else { key };
        self.remainder = Remainder::RowsFrom(page.next.map(past_log));
        for (key, row) in rows_of(page.items) {
            self.add(key, Some(row));
        }
        Ok(())
    }

    async fn fetch_records(&mut self, from: String, limit: usize) -> Result<(), Problem> {
        let scan = scan_of(from, &log::segment_start(self.cut.segment), limit.min(PAGE_ROWS));
        let (_, page) = self.read(&[], Some(scan)).await?;
        if let Remainder::Changes(walk) = &mut self.remainder {
            walk.add_records(&rows_of(page.items))?;
        }
        Ok(())
    }

    async fn fetch_rows_of(&mut self, keys: Vec<String>) -> Result<(), Problem> {
        let (rows, _) = self.read(&keys, None).await?;
        for (key, row) in keys.into_iter().zip(rows) {
            self.add(key.into(), row);
        }
        Ok(())
    }

    fn add(&mut self, key: Arc<str>, row: Option<Row>) {
        if log::is_logged(&key) {
            let value = row.map(|row| row.value);
            self.read_bytes += (key.len() + value.as_deref().map_or(0, str::len)) as u64;
            self.fetched.push_back((key, value));
        }
    }

    /// Reads `keys` and a page of `scan` from one snapshot, and protects them against a rollback.
    async fn read(
        &mut self,
        keys: &[String],
        scan: Option<Scan>,
    ) -> Result<(Vec<Option<Row>>, Page), Problem> {
        let with_slots = [keys, &[SLOTS_KEY.to_owned()]].concat();
        for _ in 0..MAX_ATTEMPTS {
            let mut scans = Vec::from_iter(scan.clone());
            scans.push(scan_of(log::segment_start(self.late_segment), log::END, PAGE_ROWS));
            let snapshot = self.reader.catalog.read_together(&with_slots, &scans).await?;
            let (mut rows, mut pages) = snapshot.ok_or_else(truncated)?;
            self.require_slots(rows.pop().flatten())?;
            let late = pages.pop().unwrap_or_default();
            let page = pages.pop().unwrap_or_default();
            let late_keys = keys_among(&late, keys, scan.as_ref().map(|scan| (scan, &page)))?;
            let are_many = late.items.len() >= MANY_LATE_RECORDS;
            if are_many {
                update(self.reader.catalog, &[], &|slots| slots.open_segment += 1).await?;
            }
            if are_many || !late_keys.is_empty() {
                let renewal = self.reader.renew(self.cut, &late_keys, self.copy_bytes()).await?;
                let renewal = renewal.ok_or_else(truncated)?;
                self.cut.position = renewal.position;
                self.late_segment = renewal.open_segment;
            }
            if late.next.is_none() {
                return Ok((rows, page));
            }
        }
        let message = "the catalog changes faster than it is copied: try again under less load";
        Err(Problem::new(Code::Overloaded, message))
    }

    /// Fails unless a snapshot's row of slots has this read's token, and the previous position.
    fn require_slots(&self, row: Option<Row>) -> Result<(), Problem> {
        let mut slots = row.map(|row| Slots::decode(&row.value)).unwrap_or_default();
        let has_previous = self.cut.previous.is_none_or(|slot| slots.find(slot.token).is_some());
        if has_previous && slots.find(self.cut.position).is_some() {
            Ok(())
        } else {
            Err(truncated())
        }
    }
}

fn scan_of(from: String, to: &str, limit: usize) -> Scan {
    Scan { from, to: to.to_owned(), limit, ..Scan::default() }
}

fn rows_of(items: Vec<Item>) -> Vec<(Arc<str>, Row)> {
    let row = |item| match item {
        Item::Row(key, row) => Some((key, row)),
        Item::Prefix(_) => None,
    };
    items.into_iter().filter_map(row).collect()
}

/// Returns the keys in a page of log `records` that a snapshot has read: those among `looked_up`,
/// and those in the range that the `scanned` page covers.
fn keys_among(
    records: &Page,
    looked_up: &[String],
    scanned: Option<(&Scan, &Page)>,
) -> Result<Vec<String>, Problem> {
    let looked_up: BTreeSet<&String> = looked_up.iter().collect();
    let range = scanned.map(|(scan, page)| &scan.from..page.next.as_ref().unwrap_or(&scan.to));
    let was_read = |key: &String| {
        looked_up.contains(key) || range.as_ref().is_some_and(|range| range.contains(&key))
    };
    let mut keys = BTreeSet::new();
    for item in &records.items {
        if let Item::Row(_, record) = item {
            keys.extend(log::keys_of(&record.value)?.into_iter().filter(was_read));
        }
    }
    Ok(keys.into_iter().collect())
}
