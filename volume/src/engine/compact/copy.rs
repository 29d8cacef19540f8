//! Writes the new files of a compaction.
//!
//! First the live needles are copied in file order; garbage is not read. Recent tombstones follow.
//! Records that were appended meanwhile are then copied verbatim, in rounds, the last one with
//! writes blocked. Each round is read back from the disk before the next begins.

use std::{
    io::{self, IoSlice},
    ops::Range,
    path::Path,
    sync::Arc,
};

use dulse_shared::id::{LogIndex, Ts};

use super::{error::CompactionError, expired::EXPIRED_AT_ONCE, marker::remove_marker};
use crate::{
    disk::{
        CACHED_AS_ONE_BYTES, Claim, OpenMode, VolumeFile, ZeroFilled, read_exact_at, write_all_at,
    },
    engine::{
        counters::Counters,
        log::{
            IndexFile, Log, Write, WriteError, enqueue_all,
            sidecar::{Checkpoint, FileFacts, LogStart},
        },
        map::{Entry, NeedleMap},
        records::{LiveEntry, Scanned, Scanner, live_entries},
        tombstones::DeletedKeys,
        volume::Volume,
    },
    erasure::UNAVAILABLE,
    format::{IndexRow, Offset, RowSize, SUPERBLOCK_LEN, Superblock, Version},
};

/// The number of bytes that a compaction copies between two calls of its throttle.
const STEP_BYTES: u64 = 256 << 10;
/// The maximum bytes that a compaction writes between syncs. A larger sync would delay the syncs of
/// client writes.
const UNSYNCED_BYTES: u64 = 1 << 20;

/// A compaction in progress: the new files, and how much of the old file they cover.
#[derive(Debug)]
pub(super) struct Copy<'a> {
    pub(super) volume: &'a Arc<Volume>,
    pub(super) claim: &'a Claim,
    source: Source,
    pub(super) dat: Arc<dyn VolumeFile>,
    pub(super) idx: IndexFile,
    pub(super) map: NeedleMap,
    pub(super) counters: Counters,
    /// Length of the new file.
    pub(super) len: u64,
    pub(super) superblock: Superblock,
    /// Where the log begins in the new file.
    pub(super) log: LogStart,
    /// The number of needles that were deleted because they had expired.
    pub(super) expired: u64,
    own_from: Option<u64>,
    pub(super) deleted: DeletedKeys,
    /// The start of the new file's period.
    pub(super) kept_after: Option<Ts>,
    /// The offset up to which the old file has been copied. `copied_index` is the matching log
    /// index.
    pub(super) copied_to: u64,
    copied_index: LogIndex,
    is_primary: bool,
    synced_len: u64,
    pending: PendingCopies,
    round: RoundDigest,
}

/// The old volume file, which the compaction reads.
#[derive(Debug)]
struct Source {
    dat: Arc<dyn VolumeFile>,
    revision: u16,
    version: Version,
    own_from: u64,
}

/// Records that are selected but not yet written: ranges of the old file, and their new rows.
#[derive(Debug, Default)]
struct PendingCopies {
    ranges: Vec<Range<u64>>,
    bytes: u64,
    rows: Vec<IndexRow>,
}

/// A digest of the records that a round copied, to compare with what is read back.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct RoundDigest {
    from: u64,
    records: u64,
    checksum: u32,
}

impl<'a> Copy<'a> {
    /// Creates the new files beside the old ones.
    pub(super) fn begin(volume: &'a Arc<Volume>, claim: &'a Claim) -> io::Result<Self> {
        let (source, copied_to, index, is_primary) = {
            // Under the lock, so that the end offset and the log index are consistent.
            let log = volume.log();
            let published = volume.published();
            let dat = published.dat.clone();
            let revision = published.revision;
            let own_from = published.own_from;
            let source = Source { dat, revision, version: volume.version(), own_from };
            (source, published.end, log.indexed, log.replica.is_primary())
        };
        let compaction_revision = source.revision.wrapping_add(1);
        let placement = volume.config().placement;
        let superblock = Superblock { compaction_revision, placement, ..volume.superblock };
        let disk = volume.dir.files();
        let dir = volume.dir.path();
        remove_marker(&**disk, dir, &volume.name)?;
        let open = |path: &Path| disk.open(path, OpenMode::WriteOrCreate);
        let new = open(&volume.name.compacted_dat(dir))?;
        new.truncate(0)?;
        let idx = open(&volume.name.compacted_idx(dir))?;
        let idx = IndexFile::over(idx, volume.width, 0, 0);
        idx.trim()?;
        let first = superblock.first_needle_offset().as_bytes();
        let mut start = vec![0; usize::try_from(first).map_err(io::Error::other)?];
        read_exact_at(&ZeroFilled::new(source.dat.clone()), &mut start, 0)?;
        start[..SUPERBLOCK_LEN].copy_from_slice(&superblock.encode());
        write_all_at(&*new, &mut [IoSlice::new(&start)], 0)?;
        Ok(Self {
            volume,
            claim,
            source,
            dat: new,
            idx,
            map: NeedleMap::default(),
            counters: Counters::default(),
            len: first,
            superblock,
            log: LogStart { offset: first, index },
            expired: 0,
            own_from: None,
            deleted: DeletedKeys { floor: volume.published().deleted.floor, kept_tombstones: 0 },
            kept_after: None,
            copied_to,
            copied_index: index,
            is_primary,
            synced_len: 0,
            pending: PendingCopies::default(),
            round: RoundDigest { from: first, ..RoundDigest::default() },
        })
    }

    /// Bytes of the old file before `end` that are not copied yet.
    pub(super) fn left_bytes_until(&self, end: u64) -> u64 {
        end.saturating_sub(self.copied_to)
    }

    /// The sidecar's entry for the new files in their current state.
    pub(super) fn facts(&self, log: &Log) -> FileFacts {
        let modified_at_secs = self.volume.published().counters.modified_at_secs;
        let counters = Counters { modified_at_secs, ..self.counters };
        let index = self.copied_index;
        let last_ts = log.last_ts;
        let checkpoint = Checkpoint::covering(self.len, index, &self.idx, &counters, last_ts);
        let revision = self.superblock.compaction_revision;
        let own_from = self.own_from.unwrap_or(self.len);
        FileFacts {
            revision,
            own_from,
            log: self.log,
            checkpoint,
            deleted: self.deleted,
            kept_after: self.kept_after,
        }
    }

    /// Starts the log at the end of the new file. The records from `start` on were made by this
    /// compaction, and are verified.
    pub(super) fn begin_log_after_own_records(&mut self, start: u64) {
        if start < self.len {
            self.own_from.get_or_insert(start);
        }
        self.round = RoundDigest { from: self.len, ..RoundDigest::default() };
        self.log.offset = self.len;
    }

    /// Copies the live needles among the records that existed when the compaction began.
    pub(super) fn copy_live(
        &mut self,
        pace: &mut dyn FnMut(u64) -> bool,
    ) -> Result<(), CompactionError> {
        let dat = self.source.dat.clone();
        let mut scanner = self.scanner(&*dat, 0..self.copied_to);
        let mut from = 0;
        let mut expired = Vec::new();
        let mut steps = ScanThrottle { pace, reached: 0 };
        while from < self.copied_to {
            let range = from..self.copied_to;
            let live = live_entries(self.volume, self.source.revision, range);
            let (entries, end) = live.ok_or(CompactionError::Busy)?;
            for entry in entries {
                let record = self.read_live(&mut scanner, entry)?;
                if self.has_expired(&record) {
                    let Scanned { key, cookie, ts, .. } = record;
                    expired.push(Write::Expire { key, cookie, written: ts });
                } else {
                    self.choose(&record, RowSize::Live(record.size))?;
                }
                if expired.len() >= EXPIRED_AT_ONCE {
                    self.delete(&mut expired)?;
                }
                if steps.is_due(entry.offset) {
                    self.write_pending()?;
                    steps.pause(entry.offset)?;
                }
            }
            from = end;
        }
        self.delete(&mut expired)?;
        self.end_round(steps.pace)?;
        self.log.offset = self.len;
        Ok(())
    }

    /// Copies the live needles from the offset `from` on that are newer than `stamp`, and starts the log
    /// after them. The new file's records from `own_from` on were written by dulse.
    pub(super) fn copy_newer(
        &mut self,
        mut from: u64,
        stamp: Ts,
        own_from: u64,
    ) -> Result<(), CompactionError> {
        self.own_from = Some(own_from);
        self.round = RoundDigest { from: self.len, ..RoundDigest::default() };
        let dat = self.source.dat.clone();
        let mut scanner = self.scanner(&*dat, 0..self.copied_to);
        while from < self.copied_to {
            let live = live_entries(self.volume, self.source.revision, from..self.copied_to);
            let (entries, end) = live.ok_or(CompactionError::Busy)?;
            for entry in entries {
                let record = self.read_live(&mut scanner, entry)?;
                if record.ts > stamp {
                    self.choose(&record, RowSize::Live(record.size))?;
                }
            }
            from = end;
        }
        self.end_round(&mut |_| true)?;
        self.log.offset = self.len;
        Ok(())
    }

    fn read_live(
        &self,
        scanner: &mut Scanner<'_>,
        entry: LiveEntry,
    ) -> Result<Scanned, CompactionError> {
        let LiveEntry { offset, key, size } = entry;
        let reason = match scanner.record_at(offset) {
            Ok(Ok(record)) if (record.key, record.size) == (key, size) => return Ok(record),
            Ok(Ok(_)) => "the index points to a different record".to_owned(),
            Ok(Err(error)) => error.to_string(),
            // The shards are only unreachable, so the needle must not be reported as corrupt.
            Err(error) if error.kind() == UNAVAILABLE => return Err(error.into()),
            Err(error) => format!("disk read failed: {error}"),
        };
        Err(CompactionError::Damaged { key, offset, reason })
    }

    /// Copies the records that were committed since the last round.
    pub(super) fn copy_log(
        &mut self,
        pace: &mut dyn FnMut(u64) -> bool,
    ) -> Result<(), CompactionError> {
        let end = self.volume.published().end;
        let dat = self.source.dat.clone();
        let mut scanner = self.scanner(&*dat, self.copied_to..end);
        while let Some(found) = scanner.advance()? {
            let record = found.map_err(io::Error::other)?;
            self.choose(&record, RowSize::of_log(record.size))?;
            self.copied_index = self.copied_index.after(1);
        }
        self.copied_to = end;
        self.end_round(pace)
    }

    /// Appends the uncommitted records to the new file, without entering them in the map, and
    /// returns its new length. The caller holds the log's lock.
    pub(super) fn copy_pending(&mut self, log: &Log) -> Result<u64, CompactionError> {
        let from = self.copied_to;
        let mut end = self.len;
        let mut buffer = vec![0; usize::try_from(log.end - from).map_err(io::Error::other)?];
        read_exact_at(&*self.source.dat, &mut buffer, from)?;
        write_all_at(&*self.dat, &mut [IoSlice::new(&buffer)], end)?;
        end += buffer.len() as u64;
        self.dat.sync_data()?;
        Ok(end)
    }

    fn scanner<'f>(&self, dat: &'f dyn VolumeFile, range: Range<u64>) -> Scanner<'f> {
        let Source { version, own_from, .. } = self.source;
        Scanner::new(dat, version, own_from, range.start, range.end).in_small_steps()
    }

    /// Whether to delete a needle as expired, which only the primary does. With an untrusted clock
    /// the needle is kept and only hidden from reads, which a corrected clock undoes.
    fn has_expired(&self, record: &Scanned) -> bool {
        // Expiring a needle needs its timestamp, which a stub does not store.
        if !self.is_primary || self.source.dat.stub().is_some() {
            return false;
        }
        let is_over = |now_secs| record.expires_at_secs.is_some_and(|at| at <= now_secs);
        let trust = &self.volume.shared.clock_trust;
        trust.secs_to_delete_by().is_some_and(is_over)
    }

    /// Deletes expired needles through the log, like a client. A needle that was overwritten
    /// meanwhile stays.
    fn delete(&mut self, expired: &mut Vec<Write>) -> Result<(), CompactionError> {
        for outcome in enqueue_all(self.volume, std::mem::take(expired)) {
            match outcome {
                Ok(_) => self.expired += 1,
                Err(WriteError::NotFound) => {}
                Err(error) => return Err(CompactionError::Expire(error)),
            }
        }
        Ok(())
    }

    fn choose(&mut self, record: &Scanned, size: RowSize) -> Result<(), CompactionError> {
        let at = self.len + self.pending.bytes;
        let offset = Offset::from_bytes(at).ok_or_else(|| {
            io::Error::other(
                "cannot complete the vacuum: the compacted file exceeds the maximum volume file \
                 size",
            )
        })?;
        if record.offset >= self.source.own_from {
            self.own_from.get_or_insert(at);
        }
        let row = IndexRow { key: record.key, offset, size };
        self.pending.add(record.offset..record.offset + record.len, row);
        let entry = Entry { offset, size };
        let before = self.map.insert(record.key, entry);
        self.counters.moved(record.key, before, entry, self.source.version);
        self.round.take(record);
        if self.pending.bytes >= STEP_BYTES { Ok(self.write_pending()?) } else { Ok(()) }
    }

    fn write_pending(&mut self) -> io::Result<()> {
        let PendingCopies { ranges, rows, .. } = std::mem::take(&mut self.pending);
        let mut buffer = Vec::new();
        for range in ranges {
            let mut position = range.start;
            while position < range.end {
                let piece = (range.end - position).min(STEP_BYTES);
                let filled = buffer.len();
                buffer.resize(filled + usize::try_from(piece).map_err(io::Error::other)?, 0);
                read_exact_at(&*self.source.dat, &mut buffer[filled..], position)?;
                position += piece;
                if buffer.len() as u64 >= STEP_BYTES {
                    self.write(&mut buffer)?;
                }
            }
        }
        self.write(&mut buffer)?;
        self.append_rows(rows.into_iter())
    }

    pub(super) fn append_rows(
        &mut self,
        rows: impl ExactSizeIterator<Item = IndexRow>,
    ) -> io::Result<()> {
        self.claim.consume((rows.len() * self.volume.width.row_len()) as u64)?;
        self.idx.append(rows)
    }

    pub(super) fn write(&mut self, buffer: &mut Vec<u8>) -> io::Result<()> {
        self.claim.consume(buffer.len() as u64)?;
        write_all_at(&*self.dat, &mut [IoSlice::new(buffer)], self.len)?;
        self.len += buffer.len() as u64;
        buffer.clear();
        if self.len - self.synced_len >= UNSYNCED_BYTES { self.sync() } else { Ok(()) }
    }

    fn sync(&mut self) -> io::Result<()> {
        self.dat.sync_data()?;
        self.synced_len = self.len;
        Ok(())
    }

    /// Syncs the records that this round copied, and reads them back from the disk. They must equal
    /// the originals, and the new map must point to each record or to a later version.
    fn end_round(&mut self, pace: &mut dyn FnMut(u64) -> bool) -> Result<(), CompactionError> {
        self.write_pending()?;
        self.sync()?;
        let from = self.round.from;
        let start = from / CACHED_AS_ONE_BYTES * CACHED_AS_ONE_BYTES;
        self.dat.forget_cached(start..self.len)?;
        let mut found = RoundDigest { from, ..RoundDigest::default() };
        let own_from = self.own_from.unwrap_or(u64::MAX);
        let mut scanner = Scanner::new(&*self.dat, self.source.version, own_from, from, self.len)
            .in_small_steps();
        let mut steps = ScanThrottle { pace, reached: from };
        while let Some(record) = scanner.advance()? {
            let record = record.map_err(|_| CompactionError::Differs)?;
            let entry = self.map.lookup(record.key);
            if entry.is_none_or(|entry| entry.offset.as_bytes() < record.offset) {
                return Err(CompactionError::Differs);
            }
            found.take(&record);
            if steps.is_due(scanner.position()) {
                steps.pause(scanner.position())?;
            }
        }
        steps.pause(scanner.position())?;
        let next = RoundDigest { from: self.len, ..RoundDigest::default() };
        let copied = std::mem::replace(&mut self.round, next);
        if found == copied { Ok(()) } else { Err(CompactionError::Differs) }
    }
}

impl PendingCopies {
    fn add(&mut self, range: Range<u64>, row: IndexRow) {
        self.bytes += range.end - range.start;
        self.rows.push(row);
        match self.ranges.last_mut() {
            Some(last) if last.end == range.start => last.end = range.end,
            _ => self.ranges.push(range),
        }
    }
}

impl RoundDigest {
    fn take(&mut self, record: &Scanned) {
        self.records += 1;
        self.checksum = crc32c::crc32c_append(self.checksum, &record.sum.to_be_bytes());
    }
}

/// Paces a scan, with a pause after every `STEP_BYTES`.
struct ScanThrottle<'a> {
    pace: &'a mut dyn FnMut(u64) -> bool,
    /// The offset of the last pause.
    reached: u64,
}

impl ScanThrottle<'_> {
    fn is_due(&self, position: u64) -> bool {
        position.saturating_sub(self.reached) >= STEP_BYTES
    }

    fn pause(&mut self, position: u64) -> Result<(), CompactionError> {
        let bytes = position.saturating_sub(std::mem::replace(&mut self.reached, position));
        if (self.pace)(bytes) { Ok(()) } else { Err(CompactionError::Stopped) }
    }
}
