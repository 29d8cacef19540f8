//! Rebuilds a volume's in-memory state, from its checkpoint and the later records, or from `.dat`
//! alone.
//!
//! The rules are those of a write-ahead log. A record that a checkpoint covers or an index row
//! names was durable once, and is never truncated: if it is corrupt, its needle reads as an error
//! until it is replaced. Any other invalid record ends the log, and the tail from there goes to the
//! trash, unless it shows that the log went on: see [`super::tail`]. In a file that dulse may not have
//! written, only zeros are truncated.

use std::{collections::BTreeMap, io, sync::Arc};

use dulse_shared::{
    disk::DiskFailure,
    id::{LogIndex, NeedleKey, Ts},
};

use super::{
    error::OpenError,
    files::Files,
    gaps::walk_past_gaps,
    walk::{BadRecord, IndexRows, Subject, Walked, walk},
};
use crate::{
    disk::{
        CACHED_AS_ONE_BYTES, FileRange, NoFile, OpenMode, Trash, VolumeFile, VolumeName,
        ZeroFilled, replace_file, staged_path,
    },
    engine::{
        counters::Counters,
        log::{
            IndexFile, end_of_data, load_rows,
            sidecar::{Checkpoint, FileFacts},
            surviving_rows,
        },
        map::NeedleMap,
        records::Scanner,
    },
    format::{HEADER_LEN, IndexRow, RowSize, Version},
};

/// The index at which the log begins in a file that another program wrote. The existing records
/// together count as index 0.
pub(super) const AFTER_FOREIGN: LogIndex = LogIndex(1);

/// The number of index rows in one write during a rebuild: few system calls, and little memory.
const ROWS_PER_WRITE: usize = 1 << 14;

/// The maximum number of needles that the log names after a rebuild.
const MAX_NAMED: usize = 1000;

/// A volume's recovered in-memory state.
#[derive(Debug)]
pub struct Recovered {
    pub map: NeedleMap,
    pub counters: Counters,
    /// The index file, ready to append to.
    pub idx: IndexFile,
    /// The file offset of the next record. `next_index` is its log index.
    pub end: u64,
    pub next_index: LogIndex,
    pub last_ts: Ts,
    /// Records that were durable but are corrupt.
    pub bad: Vec<BadRecord>,
    /// Why the volume is too damaged to append to, if it is.
    pub damage: Option<String>,
}

impl Files {
    pub fn subject(&self, facts: Option<FileFacts>) -> Subject<'_> {
        Subject {
            dat: &*self.dat,
            dat_len: self.dat_len,
            idx: &*self.idx,
            superblock: self.superblock,
            width: self.width,
            facts,
        }
    }

    /// Recovers the in-memory state, repairs the index and truncates a torn tail. `facts` come from
    /// the sidecar, if there is one.
    pub fn recover(
        &self,
        facts: Option<FileFacts>,
        trash: &Trash,
        now_ns: u64,
    ) -> Result<Recovered, OpenError> {
        let idx_path = self.name.idx(&self.dir);
        let subject = self.subject(facts);
        let Some(facts) = facts else {
            return if self.ends_with_its_index().map_err(OpenError::at(&idx_path))? {
                self.as_indexed(None)
            } else {
                self.rebuild(&subject, trash, now_ns)
            };
        };
        let Checkpoint { dat_len, idx_len, idx_crc32c, .. } = facts.checkpoint;
        let (walked, len, crc) = self.load_index(idx_len).map_err(OpenError::at(&idx_path))?;
        if (len, crc) != (idx_len, idx_crc32c)
            || self.has_unreadable_rows(idx_len).map_err(OpenError::at(&idx_path))?
        {
            return self.rebuild(&subject, trash, now_ns);
        }
        if dat_len <= self.dat_len {
            return self.replay(&subject, facts, walked, trash, now_ns);
        }
        let found = self.dat_len;
        let damage = format!(
            "the volume file is truncated to {found} of {dat_len} bytes: restore it from a backup"
        );
        Ok(Recovered { damage: Some(damage), ..self.as_indexed(Some(facts))? })
    }

    /// Whether the index has a bad sector from offset `from` on, where new rows could not be written.
    fn has_unreadable_rows(&self, from: u64) -> io::Result<bool> {
        surviving_rows(&*self.idx, self.width, from..self.idx.len()?, |_| {})?;
        Ok(!self.idx.bad_sectors().is_empty())
    }

    /// Whether recovery keeps new index rows in memory. A foreign volume's must be stored, because
    /// its first checkpoint covers them.
    fn keeps_rows_in_memory(&self, facts: Option<FileFacts>) -> bool {
        self.write_denial.is_some() && facts.is_some()
    }

    fn index_over(&self, facts: Option<FileFacts>, len: u64, crc: u32) -> IndexFile {
        if self.keeps_rows_in_memory(facts) {
            IndexFile::read_only(self.idx.clone(), self.width, len, crc)
        } else {
            IndexFile::over(self.idx.clone(), self.width, len, crc)
        }
    }

    /// Loads the rows in the first `len` bytes of the index. Also returns the length and the
    /// CRC-32C of the valid rows.
    fn load_index(&self, len: u64) -> io::Result<(Walked, u64, u32)> {
        let mut walked = Walked::default();
        let version = self.superblock.version;
        let enter = |row: IndexRow| walked.enter(&row, version);
        let len = len.min(self.idx.len()?);
        let (len, crc) = load_rows(&*self.idx, self.width, 0..len, enter)?;
        Ok((walked, len, crc))
    }

    /// Recovers the volume's state from the index alone, without reading any record.
    fn as_indexed(&self, facts: Option<FileFacts>) -> Result<Recovered, OpenError> {
        let idx_path = self.name.idx(&self.dir);
        self.sync_and_evict(self.subject(None).first())
            .map_err(OpenError::at(&self.name.dat(&self.dir)))?;
        let (walked, len, crc) = self.load_index(u64::MAX).map_err(OpenError::at(&idx_path))?;
        let idx = self.index_over(facts, len, crc);
        idx.trim().map_err(OpenError::at(&idx_path))?;
        let (map, mut counters, _) = walked.into_map(self.superblock.version);
        counters.modified_at_secs = self.disk.modified_at_secs(&self.name.dat(&self.dir));
        Ok(Recovered {
            map,
            counters,
            idx,
            end: self.dat_len,
            next_index: AFTER_FOREIGN,
            last_ts: Ts::default(),
            bad: Vec::new(),
            damage: None,
        })
    }

    /// Replays the records after the checkpoint, and rewrites their index rows.
    fn replay(
        &self,
        subject: &Subject<'_>,
        facts: FileFacts,
        mut walked: Walked,
        trash: &Trash,
        now_ns: u64,
    ) -> Result<Recovered, OpenError> {
        let dat_path = self.name.dat(&self.dir);
        let idx_path = self.name.idx(&self.dir);
        let Checkpoint { dat_len, idx_len, idx_crc32c, index, max_ts, modified_at_secs, .. } =
            facts.checkpoint;
        (walked.last_ts, walked.counters.modified_at_secs) = (max_ts, modified_at_secs);
        let mut rows = Vec::new();
        let mut keep = |row: &IndexRow| {
            rows.push(*row);
            Ok(())
        };
        let from = dat_len.max(subject.first());
        self.sync_and_evict(from).map_err(OpenError::at(&dat_path))?;
        let index_rows = IndexRows { from: idx_len, is_sure: true };
        let walk = if self.skips_gaps { walk_past_gaps } else { walk };
        let walked = walk(subject, walked, from, index_rows, &mut keep);
        let mut walked = walked.map_err(OpenError::at(&dat_path))?;
        walked.bad.extend(self.lost_last_records(facts).map_err(OpenError::at(&dat_path))?);
        self.require_end_of_log(subject, &walked)?;
        let next_index = index.after(walked.log_records);
        let damage = self.truncate_tail(subject, &walked, trash, now_ns)?;
        // Overwrite the index before trimming it, so that after an interruption the next start
        // finds the same rows.
        let mut idx = self.index_over(Some(facts), idx_len, idx_crc32c);
        let is_covered = rows.is_empty();
        let kept = if walked.has_lost_its_end {
            Ok(())
        } else {
            idx.append(rows.into_iter()).and_then(|()| idx.trim())
        };
        kept.map_err(OpenError::at(&idx_path))?;
        if is_covered {
            idx.close();
        }
        Ok(Recovered::new(walked, self.superblock.version, idx, next_index, damage))
    }

    /// Finds records at the end of the checkpoint whose headers read as zeros. An older copy of the
    /// file may be long enough to pass for complete, and have its preallocated zeros there.
    fn lost_last_records(&self, facts: FileFacts) -> io::Result<Vec<BadRecord>> {
        let Checkpoint { dat_len, idx_len, idx_crc32c, index, .. } = facts.checkpoint;
        let idx = IndexFile::over(self.idx.clone(), self.width, idx_len, idx_crc32c);
        let mut lost = Vec::new();
        for count in 1..=index.0.saturating_sub(facts.log.index.0) {
            let row = idx.row_before_end(count)?;
            let version = self.superblock.version;
            let offset = row.offset.as_bytes();
            if end_of_data(&*self.dat, offset, dat_len.min(offset + HEADER_LEN as u64))? > offset {
                break;
            }
            let mut scanner =
                Scanner::new(&*self.dat, version, offset, offset, dat_len).in_small_steps();
            let reason = scanner.advance()?.and_then(Result::err);
            lost.extend(reason.map(|reason| BadRecord { row, reason }));
        }
        Ok(lost)
    }

    /// Scans all of `.dat`, and replaces the index.
    pub(crate) fn rebuild(
        &self,
        subject: &Subject<'_>,
        trash: &Trash,
        now_ns: u64,
    ) -> Result<Recovered, OpenError> {
        let dat_path = self.name.dat(&self.dir);
        let idx_path = self.name.idx(&self.dir);
        let is_transferred = subject.covered().is_of_copy();
        let is_index_damaged = subject.facts.is_some() && !is_transferred;
        if is_index_damaged {
            tracing::warn!(volume = %self.name.id,
                "the index does not match the checkpoint: rebuilding it");
        }
        let new_path = staged_path(&idx_path);
        let is_in_memory = self.keeps_rows_in_memory(subject.facts);
        let mut idx = if is_in_memory {
            IndexFile::read_only(Arc::new(NoFile), self.width, 0, 0)
        } else {
            let new = self.disk.open(&new_path, OpenMode::WriteOrCreate);
            IndexFile::over(new.map_err(OpenError::at(&new_path))?, self.width, 0, 0)
        };
        idx.trim().map_err(OpenError::at(&new_path))?;
        let mut rows = Vec::with_capacity(ROWS_PER_WRITE);
        let mut bodiless = BTreeMap::new();
        let mut write = |row: &IndexRow| {
            if row.size == RowSize::Tombstone && row.offset.as_bytes() < subject.own_from() {
                bodiless.insert(row.offset.as_bytes(), row.key);
            }
            rows.push(*row);
            if rows.len() == ROWS_PER_WRITE { idx.append(rows.drain(..)) } else { Ok(()) }
        };
        self.sync_and_evict(subject.first()).map_err(OpenError::at(&dat_path))?;
        let index_rows = IndexRows { from: 0, is_sure: is_transferred };
        let walk = if self.skips_gaps { walk_past_gaps } else { walk };
        let walked = walk(subject, Walked::default(), subject.first(), index_rows, &mut write);
        let walked = walked.map_err(OpenError::at(&dat_path))?;
        self.require_whole_file(subject, &walked)?;
        let finished = idx.append(rows.drain(..)).and_then(|()| idx.sync());
        finished.map_err(OpenError::at(&new_path))?;
        if is_index_damaged && !is_in_memory {
            self.name_doubtful_tombstones(bodiless).map_err(OpenError::at(&idx_path))?;
            keep_damaged_index(trash, &self.name, self.idx.clone(), now_ns);
        }
        if !is_in_memory {
            replace_file(&*self.disk, &new_path, &idx_path).map_err(OpenError::at(&new_path))?;
        }
        let damage = self.truncate_tail(subject, &walked, trash, now_ns)?;
        let log_from = subject.facts.map_or(AFTER_FOREIGN, |facts| facts.log.index);
        let next_index = log_from.after(walked.log_records);
        let mut recovered =
            Recovered::new(walked, self.superblock.version, idx, next_index, damage);
        // The newest timestamp may be that of a record which a compaction dropped.
        recovered.last_ts = recovered.last_ts.max(subject.covered().max_ts);
        Ok(recovered)
    }

    /// Fails if the scan of a rebuild has not reached the last durable record.
    fn require_whole_file(&self, subject: &Subject<'_>, walked: &Walked) -> Result<(), OpenError> {
        // For a foreign file, the old index may be the only record of what follows a corrupt
        // record.
        let indexed_end = match subject.facts {
            Some(facts) => facts.checkpoint.dat_len,
            None => self.indexed_end().map_err(OpenError::at(&self.name.idx(&self.dir)))?,
        };
        self.require_end_of_log(subject, walked)?;
        if walked.end >= indexed_end {
            return Ok(());
        }
        let reason = format!(
            "cannot rebuild the index past the corrupt record at offset {}: restore the volume, \
             or salvage the remaining needles with `dulse export`",
            walked.end
        );
        Err(OpenError::at(&self.name.dat(&self.dir))(reason).with_damage(true))
    }

    /// Logs which of another program's `bodiless` records, given by offset, have lost their rows.
    /// They count as tombstones now, but may have been empty needles.
    fn name_doubtful_tombstones(&self, mut bodiless: BTreeMap<u64, NeedleKey>) -> io::Result<()> {
        surviving_rows(&*self.idx, self.width, 0..self.idx.len()?, |row| {
            bodiless.remove(&row.offset.as_bytes());
        })?;
        for key in bodiless.values().take(MAX_NAMED) {
            tracing::warn!(
                volume = %self.name.id,
                "needle {key} was imported as an empty file or as a delete, and its index row is \
                 lost: it counts as deleted (one of {})",
                bodiless.len()
            );
        }
        Ok(())
    }

    /// Syncs the file and evicts it from the page cache from `offset` on, so that recovery sees
    /// what the disk has. A killed process leaves unsynced pages, and a failed sync leaves clean
    /// pages that never reached the disk.
    fn sync_and_evict(&self, offset: u64) -> io::Result<()> {
        if offset >= self.dat_len {
            return Ok(());
        }
        match self.dat.sync_data() {
            // ext4 refuses every sync once an error has made it read-only.
            Err(error) if self.write_denial.is_some() && DiskFailure::ReadOnly.caused(&error) => {}
            synced => synced?,
        }
        let start = offset / CACHED_AS_ONE_BYTES * CACHED_AS_ONE_BYTES;
        self.dat.forget_cached(start..self.dat_len)
    }
}

/// Copies a damaged index to the trash before it is replaced. A failure only costs that copy.
pub(in crate::engine) fn keep_damaged_index(
    trash: &Trash,
    name: &VolumeName,
    idx: Arc<dyn VolumeFile>,
    now_ns: u64,
) {
    let idx = ZeroFilled::new(idx);
    let len = idx.len().unwrap_or(0);
    if len == 0 {
        return;
    }
    let file = name.with_suffix("idx");
    match trash.keep_torn(&file, now_ns, &mut FileRange::new(&idx, 0..len)) {
        Ok(path) => tracing::info!("saved the damaged {file} as {}", path.display()),
        Err(error) => tracing::warn!("cannot save the damaged {file} to the trash: {error}"),
    }
}

impl Recovered {
    fn new(
        walked: Walked,
        version: Version,
        idx: IndexFile,
        next_index: LogIndex,
        damage: Option<String>,
    ) -> Self {
        let end = walked.end;
        let last_ts = walked.last_ts;
        let (map, counters, bad) = walked.into_map(version);
        Self { map, counters, idx, end, next_index, last_ts, bad, damage }
    }
}
