//! Scans a volume's records, for recovery, checks and repairs.
//!
//! An invalid record ends the scan, unless a checkpoint, an index row or a later record shows that
//! it was durable.

use std::{collections::HashSet, io};

use dulse_shared::id::Ts;

use super::later_records::was_committed;
use crate::{
    disk::{Stub, VolumeFile},
    engine::{
        counters::Counters,
        log::{
            sidecar::{Checkpoint, FileFacts},
            surviving_rows,
        },
        map::{Entry, Loader, NeedleMap},
        records::Scanner,
    },
    format::{
        CURRENT_VERSION, DecodeError, IndexRow, Offset, OffsetWidth, RowSize, Superblock, Version,
        record_len,
    },
};

/// A record that was durable but is corrupt.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BadRecord {
    /// The record's key, offset and size, from its index row or its header.
    pub row: IndexRow,
    pub reason: DecodeError,
}

/// The volume files that a scan reads, and what is known about them.
#[derive(Clone, Copy, Debug)]
pub struct Subject<'a> {
    pub dat: &'a dyn VolumeFile,
    /// The offset in `dat` at which the scan ends.
    pub dat_len: u64,
    pub idx: &'a dyn VolumeFile,
    pub superblock: Superblock,
    pub width: OffsetWidth,
    /// The sidecar's entry for this volume file, if there is a sidecar.
    pub facts: Option<FileFacts>,
}

/// The result of a scan of a volume's records.
#[derive(Debug, Default)]
pub struct Walked {
    loader: Loader,
    pub counters: Counters,
    /// The offset at which the last record ends.
    pub end: u64,
    /// The number of scanned records in the log, which follows the compacted part of the file.
    pub log_records: u64,
    pub last_ts: Ts,
    pub bad: Vec<BadRecord>,
    /// Whether the index names a record at `end` that the file no longer has.
    pub has_lost_its_end: bool,
}

impl Subject<'_> {
    fn version(&self) -> Version {
        self.superblock.version
    }

    /// The offset of the first record, after the superblock.
    pub fn first(&self) -> u64 {
        self.superblock.first_needle_offset().as_bytes()
    }

    /// The sidecar's checkpoint, or an empty one if there is no sidecar.
    pub(super) fn covered(&self) -> Checkpoint {
        self.facts.map_or_else(Checkpoint::default, |facts| facts.checkpoint)
    }

    pub(super) fn own_from(&self) -> u64 {
        self.facts.map_or(u64::MAX, |facts| facts.own_from)
    }
}

/// The index rows that describe the scanned records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct IndexRows {
    /// The byte offset of the first such row in the index file.
    pub from: u64,
    /// Whether the index certainly belongs to this file: it matches the checkpoint, or was
    /// transferred with the file.
    pub is_sure: bool,
}

/// Scans the records from offset `from` on, and passes each one's row to `visit`.
pub fn walk(
    subject: &Subject<'_>,
    mut walked: Walked,
    from: u64,
    index_rows: IndexRows,
    visit: &mut dyn FnMut(&IndexRow) -> io::Result<()>,
) -> io::Result<Walked> {
    let from = match subject.dat.stub().filter(|stub| stub.is_in_base(from)) {
        Some(stub) => walked.enter_base(stub, visit)?,
        None => from,
    };
    let empties = if from < subject.own_from() { empty_needles(subject)? } else { HashSet::new() };
    let log_from = subject.facts.map_or(u64::MAX, |facts| facts.log.offset);
    let mut rows = RowsByOffset { subject, of: index_rows, rows: None };
    let mut scanner =
        Scanner::new(subject.dat, subject.version(), subject.own_from(), from, subject.dat_len)
            .forgetting();
    walked.end = from;
    while let Some(found) = scanner.advance()? {
        let position = walked.end;
        let row = match found {
            Ok(record) => {
                if position >= subject.own_from() {
                    walked.last_ts = walked.last_ts.max(record.ts);
                }
                walked.counters.written(record.ts);
                let is_live = record.size != 0 || empties.contains(&position);
                let size = if is_live { RowSize::Live(record.size) } else { RowSize::Tombstone };
                let offset = Offset::from_bytes(position).unwrap_or_default();
                IndexRow { key: record.key, offset, size }
            }
            Err(reason) => match durable_record(subject, &mut rows, &mut scanner, position)? {
                Some(row) => {
                    walked.bad.push(BadRecord { row, reason });
                    row
                }
                None => break,
            },
        };
        walked.end += record_len(row.size.body_len(), subject.version());
        scanner.seek(walked.end);
        walked.log_records += u64::from(position >= log_from);
        walked.enter(&row, subject.version());
        visit(&row)?;
    }
    // Rows past the end of the data stay in the map, so that their needles read as errors.
    let is_known = subject.facts.is_some_and(|facts| facts.know_their_index());
    if index_rows.is_sure && is_known && rows.at(walked.end)?.is_some() {
        walked.has_lost_its_end = true;
        let end = walked.end;
        for row in rows.rows.iter().flatten().filter(|row| row.offset.as_bytes() >= end) {
            walked.enter(row, subject.version());
        }
    }
    Ok(walked)
}

/// The row of the invalid record at `position`, if it was durable once: the index names it, or its
/// header leads to the next valid record, and a checkpoint or a later record vouches for it.
fn durable_record(
    subject: &Subject<'_>,
    rows: &mut RowsByOffset<'_>,
    scanner: &mut Scanner<'_>,
    position: u64,
) -> io::Result<Option<IndexRow>> {
    let head = scanner.head_at(position)?.ok();
    let end_of = |row: &IndexRow| position + record_len(row.size.body_len(), subject.version());
    let named = rows.at(position)?.filter(|row| end_of(row) <= subject.dat_len);
    let is_sure = |row: &IndexRow| {
        rows.of.is_sure || head.as_ref().is_none_or(|head| head.header().key == row.key)
    };
    if let Some(row) = named.filter(is_sure) {
        return Ok(Some(row));
    }
    let Some(head) = head else { return Ok(None) };
    let end = position + head.record_len();
    let covered =
        subject.facts.map_or(u64::MAX, |facts| facts.checkpoint.dat_len).min(subject.dat_len);
    let leads_on = end == covered
        || (scanner.record_at(end)?.is_ok()
            && (end < covered
                || (position >= subject.own_from() && was_committed(scanner, position)?)));
    let header = head.header();
    let offset = Offset::from_bytes(position).unwrap_or_default();
    let row = IndexRow { key: header.key, offset, size: RowSize::of_log(header.size) };
    if leads_on {
        return Ok(Some(row));
    }
    // A head that leads nowhere may be garbage, which does not refute the row of a durable record.
    Ok(named.filter(|row| end_of(row) <= subject.covered().dat_len))
}

/// The offsets of records without a body that the index lists as live. Only the index can tell
/// another program's empty needle from a tombstone.
pub fn empty_needles(subject: &Subject<'_>) -> io::Result<HashSet<u64>> {
    let mut empties = HashSet::new();
    surviving_rows(subject.idx, subject.width, 0..subject.idx.len()?, |row| {
        if row.size == RowSize::Live(0) {
            empties.insert(row.offset.as_bytes());
        }
    })?;
    Ok(empties)
}

/// Index rows by offset, loaded on first use.
struct RowsByOffset<'a> {
    subject: &'a Subject<'a>,
    of: IndexRows,
    rows: Option<Vec<IndexRow>>,
}

impl RowsByOffset<'_> {
    fn at(&mut self, offset: u64) -> io::Result<Option<IndexRow>> {
        if self.rows.is_none() {
            let Subject { idx, width, .. } = *self.subject;
            let mut rows = Vec::new();
            surviving_rows(idx, width, self.of.from..idx.len()?, |row| rows.push(row))?;
            rows.sort_by_key(|row| row.offset);
            self.rows = Some(rows);
        }
        let rows = self.rows.as_deref().unwrap_or_default();
        let at = rows.partition_point(|row| row.offset.as_bytes() < offset);
        Ok(rows.get(at).copied().filter(|row| row.offset.as_bytes() == offset))
    }
}

impl Walked {
    /// Adds the erasure-coded records to the map from the stub's rows, without reading a shard.
    /// Returns their end offset.
    fn enter_base(
        &mut self,
        stub: &Stub,
        visit: &mut dyn FnMut(&IndexRow) -> io::Result<()>,
    ) -> io::Result<u64> {
        stub.rows(|row| {
            self.enter(&row.index_row(), CURRENT_VERSION);
            visit(&row.index_row())
        })?;
        Ok(stub.descriptor().records_end)
    }

    pub(super) fn enter(&mut self, row: &IndexRow, version: Version) {
        let entry = Entry { offset: row.offset, size: row.size };
        let counters = &mut self.counters;
        let moved = |key, before, after| counters.moved(key, before, after, version);
        self.loader.enter(row.key, entry, moved);
    }

    /// The map, the counters, and the corrupt records that are still live.
    pub fn into_map(self, version: Version) -> (NeedleMap, Counters, Vec<BadRecord>) {
        let Self { loader, mut counters, mut bad, .. } = self;
        let map = loader.finish(|key, before, after| counters.moved(key, before, after, version));
        bad.retain(|BadRecord { row, .. }| {
            row.size != RowSize::Tombstone
                && map.lookup(row.key).is_some_and(|entry| entry.offset == row.offset)
        });
        (map, counters, bad)
    }
}
