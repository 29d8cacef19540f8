//! Finds the versions in a replica that have ended: a later record has deleted or overwritten them.
//!
//! The index has a row for every record, and those of one key are in order. So the map tells which rows
//! are not current, and the next row with the same key leads to the time of the end. Only those records
//! are read.

use std::{
    collections::{HashMap, VecDeque},
    io,
    sync::Arc,
};

use dulse_shared::id::{NeedleKey, Ts};

use crate::{
    disk::VolumeFile,
    engine::{log::load_rows, records::RecordReader, volume::Volume},
    format::{IndexRow, RowSize},
};

/// The maximum number of versions that one pass over the index collects, at about 80 bytes each.
const MAX_VERSIONS: usize = if cfg!(test) { 4 } else { 1 << 19 };
/// The maximum number of versions in a batch. The end of each may take a seek to read.
const BATCH_VERSIONS: usize = if cfg!(test) { 3 } else { 64 };
/// The number of rows that are looked up during one hold of the map's lock.
const ROWS_AT_ONCE: u64 = if cfg!(test) { 4 } else { 4096 };
/// The size of the reads of tombstones, which mostly lie together.
const TOMBSTONE_READ_BYTES: u64 = 4 << 10;
const VERSION_READ_BYTES: u64 = 16 << 10;

#[derive(Clone, Copy, Debug)]
pub(crate) struct EndedVersion {
    pub(crate) key: NeedleKey,
    pub(crate) offset: u64,
    /// The length of the record's body.
    pub(crate) size: u32,
    /// The stamp of the delete or overwrite. It is 0 if that was long ago, or by another program, and
    /// `None` if its record cannot be read.
    pub(crate) ended: Option<Ts>,
    /// Whether an overwrite is known to have ended it.
    pub(crate) is_overwritten: bool,
}

/// The versions that had ended when this value was made, in the order of the index.
pub(crate) struct EndedVersions<'a> {
    volume: &'a Volume,
    revision: u16,
    idx: Arc<dyn VolumeFile>,
    idx_len: u64,
    /// The position in the index at which the next pass begins.
    position: u64,
    /// The rows of the last pass that are in no batch yet, each with its successor.
    pairs: VecDeque<(IndexRow, Option<IndexRow>)>,
    ends: RecordReader,
    /// The stamp after which the replica had every ended version, if it states one.
    pub(crate) period_start: Option<Ts>,
    /// A reader for the versions' records.
    pub(crate) records: RecordReader,
}

impl<'a> EndedVersions<'a> {
    pub(crate) fn of(volume: &'a Volume) -> io::Result<Self> {
        let mut log = volume.log();
        log.begin_period(volume);
        if log.idx_is_broken {
            return Err(io::Error::other("the volume's index file is incomplete"));
        }
        let idx = log.idx.open_to_read(volume)?;
        let published = volume.published();
        let reader = |ahead_bytes| {
            RecordReader::new(published.dat.clone(), volume.version(), published.own_from)
                .reading_ahead(ahead_bytes, published.end)
        };
        let has_garbage = published.counters.garbage_needles > 0;
        Ok(Self {
            volume,
            revision: published.revision,
            idx,
            idx_len: if has_garbage { log.idx.len() } else { 0 },
            position: 0,
            pairs: VecDeque::new(),
            period_start: log.period_start(volume),
            ends: reader(TOMBSTONE_READ_BYTES),
            records: reader(VERSION_READ_BYTES),
        })
    }

    /// The next versions whose key is wanted, or `None` at the end. Fails if a vacuum replaces the file.
    pub(crate) fn next_batch(
        &mut self,
        is_wanted: &dyn Fn(NeedleKey) -> bool,
    ) -> io::Result<Option<Vec<EndedVersion>>> {
        if self.pairs.is_empty() {
            if self.position >= self.idx_len {
                return Ok(None);
            }
            self.pairs = self.next_pairs(is_wanted)?.into();
        }
        let pairs: Vec<_> = self.pairs.drain(..self.pairs.len().min(BATCH_VERSIONS)).collect();
        // A version without a successor has ended since this value was made.
        let ended = pairs.into_iter().filter_map(|(row, successor)| {
            let successor = successor?;
            let ended = self.stamp_of(successor);
            let is_overwritten = successor.size != RowSize::Tombstone;
            let offset = row.offset.as_bytes();
            let size = row.size.body_len();
            Some(EndedVersion { key: row.key, offset, size, ended, is_overwritten })
        });
        Ok(Some(ended.collect()))
    }

    /// One pass over the index: the next rows that are not current, each with its successor.
    fn next_pairs(
        &mut self,
        is_wanted: &dyn Fn(NeedleKey) -> bool,
    ) -> io::Result<Vec<(IndexRow, Option<IndexRow>)>> {
        let mut pairs: Vec<(IndexRow, Option<IndexRow>)> = Vec::new();
        let mut unpaired: HashMap<NeedleKey, usize> = HashMap::new();
        let mut at = self.position;
        while at < self.idx_len && (pairs.len() < MAX_VERSIONS || !unpaired.is_empty()) {
            let is_collecting = pairs.len() < MAX_VERSIONS;
            let (rows, end) = self.rows_at(at)?;
            let published = self.volume.published();
            if published.revision != self.revision {
                return Err(io::Error::other("the volume was vacuumed meanwhile"));
            }
            for row in rows.into_iter().filter(|row| is_wanted(row.key)) {
                if let Some(number) = unpaired.remove(&row.key) {
                    pairs[number].1 = Some(row);
                }
                if is_collecting
                    && row.size != RowSize::Tombstone
                    && published.map.lookup(row.key).is_none_or(|live| live.offset != row.offset)
                {
                    unpaired.insert(row.key, pairs.len());
                    pairs.push((row, None));
                }
            }
            at = end;
            if is_collecting {
                self.position = end;
            }
        }
        Ok(pairs)
    }

    fn rows_at(&self, start: u64) -> io::Result<(Vec<IndexRow>, u64)> {
        let width = self.volume.width;
        let end = self.idx_len.min(start + ROWS_AT_ONCE * width.row_len() as u64);
        let mut rows = Vec::new();
        let (reached, _) = load_rows(&*self.idx, width, start..end, |row| rows.push(row))?;
        if reached == end {
            Ok((rows, end))
        } else {
            Err(io::Error::other("the volume's index file is damaged"))
        }
    }

    fn stamp_of(&mut self, row: IndexRow) -> Option<Ts> {
        let offset = row.offset.as_bytes();
        match self.ends.indexed_frame(offset, row.key, row.size.body_len()) {
            Ok((_, tail)) => Some(tail.ts),
            // The row of another program's delete need not point to a tombstone.
            Err(_) if offset < self.ends.own_from => Some(Ts::default()),
            Err(_) => None,
        }
    }
}

/// The stamp of the replica's last record.
pub(crate) fn newest_stamp(volume: &Volume) -> Ts {
    volume.log().last_ts
}

/// Whether the replica has a version that may have ended at `cutoff` or before.
pub(crate) fn has_ended_version(volume: &Volume, cutoff: Ts) -> io::Result<bool> {
    let mut versions = EndedVersions::of(volume)?;
    while let Some(batch) = versions.next_batch(&|_| true)? {
        if batch.iter().any(|version| version.ended.is_none_or(|ended| ended <= cutoff)) {
            return Ok(true);
        }
    }
    Ok(false)
}
