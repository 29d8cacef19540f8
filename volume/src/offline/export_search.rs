//! Finds the live needles of a volume whose files may be damaged.
//!
//! The index decides what exists, as far as a checksum covers it. From there on the records decide,
//! and index rows stand in for the corrupt ones. Damage that has no rows is a *gap*. It is searched
//! at every aligned offset, however long that takes, because this may be the only copy.

use std::{collections::HashMap, fmt, io, ops::Range};

use dulse_shared::id::NeedleKey;

use super::export_coded::base_needles;
use crate::{
    disk::{is_bad_sector, read_exact_at},
    engine::{
        log::{end_of_data, load_rows, sidecar::Checkpoint, surviving_rows},
        map::{Entry, Loader, NeedleMap},
        open::Subject,
        records::{Scanned, Scanner},
    },
    format::{DecodeError, HEAD_LEN, Head, IndexRow, Offset, RowSize, record_len},
};

/// The alignment of records in a volume file.
const ALIGNMENT_BYTES: u64 = 8;

const UNCONFIRMED: DecodeError = DecodeError("the record's header cannot be verified");

/// A damaged range of a volume file, whose records are unknown.
pub(super) struct Gap {
    range: Range<u64>,
    reason: DecodeError,
    /// The key in the header at the start of the range, if one is left.
    first_key: Option<NeedleKey>,
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Range { start, end } = self.range;
        write!(f, "skipped invalid data from offset {start} to {end}")?;
        if let Some(key) = self.first_key {
            write!(f, ", which begins with needle {key}")?;
        }
        write!(
            f,
            ": {}; the index does not say what was there, so files may be missing, and the \
             export may include files that were deleted or overwritten",
            self.reason
        )
    }
}

/// Builds the needle map of a volume. Its entries may point to corrupt records. `progress` is
/// called with the number of additional bytes passed.
pub(super) fn find_needles(
    subject: &Subject<'_>,
    on_gap: &mut dyn FnMut(Gap),
    progress: &mut dyn FnMut(u64),
) -> io::Result<NeedleMap> {
    let (mut map, mut position, rows_from) = match (checksummed_rows(subject)?, subject.dat.stub())
    {
        (Some((map, covered)), _) => (map, covered.dat_len, covered.idx_len),
        (None, Some(stub)) => (base_needles(stub)?, stub.descriptor().records_end, 0),
        (None, None) => (NeedleMap::default(), subject.first(), 0),
    };
    progress(subject.dat.stub().map_or(position, |stub| stub.stored_offset(position)));
    let mut search = Search::new(subject, position, rows_from)?;
    let mut gap: Option<Gap> = None;
    while position < search.end || search.indexed(position).is_some() {
        let before = position;
        match search.identify(position, gap.is_some())? {
            Ok(row) => {
                gap.take().into_iter().for_each(&mut *on_gap);
                map.insert(row.key, Entry { offset: row.offset, size: row.size });
                position = search.end_of(&row);
            }
            Err(reason) => {
                if gap.is_none() {
                    let first_key = search.head_at(position)?.map(|head| head.header().key);
                    gap = Some(Gap { range: position..position, reason, first_key });
                }
                position += ALIGNMENT_BYTES;
                gap.iter_mut().for_each(|gap| gap.range.end = position);
            }
        }
        progress(position - before);
    }
    gap.into_iter().for_each(on_gap);
    Ok(map)
}

/// The needles according to the index rows that the checkpoint covers. `None` unless it covers
/// some, and they match its checksum.
fn checksummed_rows(subject: &Subject<'_>) -> io::Result<Option<(NeedleMap, Checkpoint)>> {
    let covered = subject.facts.map(|facts| facts.checkpoint).unwrap_or_default();
    if !(1..=subject.idx.len()?).contains(&covered.idx_len) {
        return Ok(None);
    }
    let mut loader = Loader::default();
    let loaded = load_rows(subject.idx, subject.width, 0..covered.idx_len, |row| {
        loader.enter(row.key, Entry { offset: row.offset, size: row.size }, |_, _, _| {});
    })?;
    let is_intact = loaded == (covered.idx_len, covered.idx_crc32c);
    Ok(is_intact.then(|| (loader.finish(|_, _, _| {}), covered)))
}

/// A scan of the records that no checksummed index row covers.
struct Search<'a> {
    subject: &'a Subject<'a>,
    scanner: Scanner<'a>,
    /// A scanner that accepts only records with a checksum of their header. Without a sidecar,
    /// nothing else shows that dulse wrote a record.
    strict: Scanner<'a>,
    own_from: u64,
    /// The offset after which the file has only preallocated zeros.
    end: u64,
    /// The index rows that have survived, by offset. Any of them may be garbage.
    rows: Vec<IndexRow>,
    /// Whether the last intact record that has a row agreed with it. The index may be that of the
    /// file from before a compaction.
    does_index_fit: bool,
    is_after_damage: bool,
    /// Where the runs of records without a body that lead nowhere end, by their offset modulo
    /// such a record's length. Each run is then followed only once.
    dead_ends: HashMap<u64, u64>,
}

impl<'a> Search<'a> {
    fn new(subject: &'a Subject<'a>, from: u64, rows_from: u64) -> io::Result<Self> {
        let Subject { dat, dat_len, idx, superblock, width, facts } = *subject;
        let mut rows = Vec::new();
        surviving_rows(idx, width, rows_from..idx.len()?, |row| rows.push(row))?;
        rows.sort_by_key(|row| row.offset);
        let own_from = facts.map_or(u64::MAX, |facts| facts.own_from);
        let covered = facts.map_or(0, |facts| facts.checkpoint.dat_len);
        Ok(Self {
            subject,
            scanner: Scanner::new(dat, superblock.version, own_from, from, dat_len).forgetting(),
            strict: Scanner::new(dat, superblock.version, 0, from, dat_len).in_small_steps(),
            own_from,
            end: end_of_data(dat, from, dat_len)?.max(covered),
            rows,
            does_index_fit: true,
            is_after_damage: false,
            dead_ends: HashMap::new(),
        })
    }

    /// The row of the record at `offset`, intact or not, or why no record is known there.
    fn identify(
        &mut self,
        offset: u64,
        is_in_gap: bool,
    ) -> io::Result<Result<IndexRow, DecodeError>> {
        let reason = match self.scanner.record_at(offset)? {
            Ok(record) => match self.row_of_valid(&record)? {
                Some(row) => {
                    self.is_after_damage = false;
                    return Ok(Ok(row));
                }
                None => UNCONFIRMED,
            },
            Err(reason) => reason,
        };
        self.is_after_damage = true;
        if let Some(row) = self.indexed(offset)
            && self.is_length_confirmed(&row)?
        {
            return Ok(Ok(row));
        }
        let by_header = if is_in_gap { None } else { self.row_of_intact_ends(offset)? };
        Ok(by_header.ok_or(reason))
    }

    /// The row of a record that verifies. `None` if its header may be the product of damage.
    fn row_of_valid(&mut self, record: &Scanned) -> io::Result<Option<IndexRow>> {
        let own = row_at(record.offset, record.key, record.size);
        let Some(row) = self.any_row(record.offset) else {
            let is_doubtful = self.is_after_damage && record.size == 0;
            let counts =
                !is_doubtful || self.has_header_checksum(record)? || self.leads_on(record)?;
            return Ok(counts.then_some(own));
        };
        if (row.key, row.size.body_len()) == (record.key, record.size) {
            self.does_index_fit = true;
            // Only the index tells another program's empty needle from a tombstone.
            let is_empty = row.size == RowSize::Live(0) && !self.has_header_checksum(record)?;
            return Ok(Some(if is_empty { row } else { own }));
        }
        let borders_on_damage =
            self.is_after_damage || !self.is_boundary(record.offset + record.len)?;
        if self.does_index_fit && borders_on_damage && !self.has_header_checksum(record)? {
            return Ok(None);
        }
        self.does_index_fit = false;
        Ok(Some(own))
    }

    fn has_header_checksum(&mut self, record: &Scanned) -> io::Result<bool> {
        Ok(record.offset >= self.own_from || self.strict.record_at(record.offset)?.is_ok())
    }

    /// Whether the records without a body from `record` on lead to one with a body, or to the end.
    /// Without a checksum of its header, almost any data passes for a tombstone.
    fn leads_on(&mut self, record: &Scanned) -> io::Result<bool> {
        let phase = record.offset % record.len;
        if self.dead_ends.get(&phase).is_some_and(|end| record.offset < *end) {
            return Ok(false);
        }
        let mut next = record.offset + record.len;
        while next < self.end {
            match self.scanner.record_at(next)? {
                Ok(follower) if follower.size > 0 => break,
                Ok(follower) => next += follower.len,
                Err(_) => {
                    self.dead_ends.insert(phase, next);
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    /// Whether the row of a corrupt record can be followed without skipping intact records.
    fn is_length_confirmed(&mut self, row: &IndexRow) -> io::Result<bool> {
        let offset = row.offset.as_bytes();
        let end = self.end_of(row);
        Ok(row.size == RowSize::Tombstone
            || offset + HEAD_LEN as u64 > self.subject.dat_len
            || self.any_row(end).is_some()
            || self.head_at(offset)?.is_some_and(|head| head.header().size == row.size.body_len())
            || self.is_boundary(end)?)
    }

    /// The row of a record of which only the data is corrupt.
    fn row_of_intact_ends(&mut self, offset: u64) -> io::Result<Option<IndexRow>> {
        let Some(head) = self.head_at(offset)? else { return Ok(None) };
        if head.is_without_body() || !self.is_boundary(offset + head.record_len())? {
            return Ok(None);
        }
        let mut tail = vec![0; head.tail_len() as usize];
        match read_exact_at(self.subject.dat, &mut tail, offset + head.tail_start()) {
            Err(error) if is_bad_sector(&error) => return Ok(None),
            read => read?,
        }
        let is_intact = head.parse_tail(tail.into(), offset >= self.own_from).is_ok();
        Ok(is_intact.then(|| row_at(offset, head.header().key, head.header().size)))
    }

    /// Whether a valid record begins at `offset`, or the data ends there.
    fn is_boundary(&mut self, offset: u64) -> io::Result<bool> {
        Ok((self.end..=self.subject.dat_len).contains(&offset)
            || self.scanner.record_at(offset)?.is_ok())
    }

    fn head_at(&mut self, offset: u64) -> io::Result<Option<Head>> {
        Ok(self.scanner.head_at(offset)?.ok())
    }

    /// The row at `offset`, unless the index has proved to be another file's.
    fn indexed(&self, offset: u64) -> Option<IndexRow> {
        if self.does_index_fit { self.any_row(offset) } else { None }
    }

    fn any_row(&self, offset: u64) -> Option<IndexRow> {
        let at = self.rows.partition_point(|row| row.offset.as_bytes() < offset);
        self.rows.get(at).copied().filter(|row| row.offset.as_bytes() == offset)
    }

    fn end_of(&self, row: &IndexRow) -> u64 {
        row.offset.as_bytes() + record_len(row.size.body_len(), self.subject.superblock.version)
    }
}

fn row_at(offset: u64, key: NeedleKey, body_len: u32) -> IndexRow {
    let offset = Offset::from_bytes(offset).unwrap_or_default();
    IndexRow { key, offset, size: RowSize::of_log(body_len) }
}
