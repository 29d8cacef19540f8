//! Operations on the tail of the log: append, sync, publish, send to other members, and truncate.
//!
//! Each executes one action of [`crate::replica`], and `commit` calls them in its order.

use std::{io, ops::Range, sync::Arc};

use dulse_shared::{
    disk::DiskFailure,
    id::{LogIndex, ServerId},
    wire::VolumeState,
};

use super::{
    append::{AppendError, RecordBytes, append_records, is_direct},
    buffered::{BufferedRecords, Overlay},
    commit::{ActionFailure, Payload},
    existing::ExistingVersion,
    fill::FillAhead,
    outbox::{Outgoing, Records},
    pending::NewRecord,
    volume_log::Log,
};
use crate::{
    disk::{FileRange, VolumeFile, ZeroFilled, bad_sector_across},
    engine::{
        map::Entry, published::UncommittedVersion, records::Scanner, verified::Place,
        volume::Volume,
    },
    format::{CURRENT_VERSION, IndexRow, Offset, RowSize, record_len},
    replica::{Message, MessageBody, Segment},
};

/// The minimum record length for sending a batch from its upload buffers. Shorter records cost less
/// to read back from the file together.
const SENT_FROM_BUFFER_BYTES: u64 = 64 << 10;

impl Log {
    /// Appends the payload's records, starting at log index `first`. They stay pending until they
    /// are committed. Replicated records are verified first.
    pub(super) fn append(
        &mut self,
        volume: &Volume,
        first: LogIndex,
        payload: &Payload<'_>,
    ) -> Result<(), ActionFailure> {
        self.idx.reopen(volume).map_err(|error| {
            tracing::error!(volume = %volume.id(), "cannot open the index file: {error}; nothing was stored");
            self.probe_files(volume);
            ActionFailure::RolledBack
        })?;
        let (added, end) = match payload {
            Payload::Nothing => return Err(ActionFailure::Corrupt),
            Payload::Writes(batch) => {
                let records: Vec<_> = batch.records.iter().map(|record| &record.bytes).collect();
                self.write_records(volume, &records, batch.end)?;
                self.pending.push(batch.records.iter().map(|record| record.new));
                (batch.records.len(), batch.end)
            }
            Payload::Replicated(records) => {
                let end = self.end + records.len();
                let count = self.replica.log().end.0 - first.0;
                let found = self.verify_replicated(volume, records, count).map_err(|error| {
                    tracing::error!(volume = %volume.id(), "invalid replicated records: {error}; nothing was stored");
                    ActionFailure::Corrupt
                })?;
                match &self.repair_claim {
                    Some(claim) => {
                        claim.consume(records.len()).map_err(|_| ActionFailure::NoRoom)?
                    }
                    None => volume.dir.take_room(records.len()),
                }
                self.write_records(volume, &[records], end)?;
                self.last_ts = found.iter().map(|record| record.ts).fold(self.last_ts, Ord::max);
                let count = found.len();
                self.pending.push(found);
                (count, end)
            }
        };
        self.end = end;
        if matches!(self.config.state, VolumeState::Repairing { .. }) {
            volume.published.write().repair_end = end;
        }
        if !self.replica.is_alone() {
            self.publish_uncommitted(volume, self.pending.len() - added);
        }
        Ok(())
    }

    /// Tells readers which needles have an uncommitted version, for the records from position
    /// `number` in `pending` on.
    fn publish_uncommitted(&self, volume: &Volume, number: usize) {
        let first = self.indexed.0 + number as u64;
        let newer = self.pending.records().skip(number).zip(first..).map(|(record, index)| {
            (
                record.row.key,
                UncommittedVersion {
                    index: LogIndex(index),
                    existing: ExistingVersion::of(record),
                },
            )
        });
        let mut published = volume.published.write();
        published.newer.extend(newer);
        // These records may be committed elsewhere, so update the time of the last write: the
        // masters must not take this replica for empty or older.
        self.pending
            .records()
            .skip(number)
            .for_each(|record| published.counters.written(record.ts));
    }

    /// Writes records from the log's current end up to `end`, and rolls back on failure.
    fn write_records(
        &mut self,
        volume: &Volume,
        records: &[&RecordBytes],
        end: u64,
    ) -> Result<(), ActionFailure> {
        let start = self.end;
        let dat = volume.published().dat.clone();
        if self.ends_in_bad_sector(volume) {
            report_bad_last_sector(volume);
            return Err(ActionFailure::RolledBack);
        }
        if let Err(error) = self.finish_rollback(volume) {
            volume.dir.space().note_write_error(&error, 0);
            return Err(if self.is_truncation_due {
                ActionFailure::NoRoom
            } else {
                ActionFailure::Disk
            });
        }
        if self.fill.is_beyond(start) && is_direct(records.iter().copied()) {
            // Drop the preallocated zeros, because a write bypasses the page cache only at the end
            // of the file.
            if let Err(error) = dat.truncate(start) {
                return Err(self.roll_back(volume, AppendError::Volume(error), 0));
            }
            self.fill = FillAhead::at_rest(start);
        }
        // A replica under repair has claimed space only for its records, and the next repair may
        // need the rest of the disk.
        let may_preallocate = !volume.dir.is_low() && self.repair_claim.is_none();
        let zeros = if may_preallocate { self.fill.zeros_after(start, end) } else { 0 };
        volume.dir.take_room(zeros);
        match append_records(&*dat, records, zeros, start) {
            Ok(zeros) => self.fill.reaches(end + zeros),
            Err(error) => return Err(self.roll_back(volume, error, end - start)),
        }
        Ok(())
    }

    /// Whether the log ends inside a known bad sector, so that nothing can be appended.
    pub(super) fn ends_in_bad_sector(&self, volume: &Volume) -> bool {
        if !volume.published().has_bad_sectors() {
            return false;
        }
        let dat = volume.published().dat.clone();
        matches!(bad_sector_across(&*dat, self.end), Ok(Some(_)))
    }

    /// Truncates a partial or failed append of `bytes`. If that succeeds, nothing was stored.
    fn roll_back(&mut self, volume: &Volume, error: AppendError, bytes: u64) -> ActionFailure {
        let (error, failure) = match error {
            AppendError::Volume(error) if DiskFailure::Full.caused(&error) => {
                (error, ActionFailure::NoRoom)
            }
            AppendError::Volume(error) => (error, ActionFailure::RolledBack),
            AppendError::Spool(error) => (error, ActionFailure::Corrupt),
        };
        let dat = volume.published().dat.clone();
        let start = self.end;
        // A write that begins inside a bad sector stores nothing, and no truncation can end there.
        if matches!(bad_sector_across(&*dat, start), Ok(Some(_))) {
            report_bad_last_sector(volume);
            return failure;
        }
        self.is_truncation_due = true;
        let rolled_back = self.finish_rollback(volume);
        volume.dir.space().note_write_error(&error, bytes);
        let (outcome, failure) = match rolled_back {
            Ok(()) => ("nothing was stored".to_owned(), failure),
            Err(cause) => {
                let failure = if self.is_truncation_due {
                    ActionFailure::NoRoomToRollBack
                } else {
                    ActionFailure::Disk
                };
                (format!("cannot roll back the write either: {cause}"), failure)
            }
        };
        tracing::error!(volume = %volume.id(), "cannot write to the volume file: {error}; {outcome}");
        failure
    }

    /// Truncates what a failed append has left, if anything. It must precede every further append
    /// and every new sidecar. The volume fails, unless the truncation only lacks space.
    pub(super) fn finish_rollback(&mut self, volume: &Volume) -> io::Result<()> {
        if !self.is_truncation_due {
            return Ok(());
        }
        let dat = volume.published().dat.clone();
        match dat.truncate(self.end) {
            Err(error) if DiskFailure::Full.caused(&error) => return Err(error),
            truncated => {
                // A failed sync is never repeated.
                self.is_truncation_due = false;
                let synced = truncated.and_then(|()| dat.sync_data());
                synced.inspect_err(|error| volume.fail("writing the volume file", error))?;
            }
        }
        self.fill = FillAhead::at_rest(self.end);
        Ok(())
    }

    /// Verifies that `records` holds exactly `count` valid records before they are appended,
    /// because the sender may have read them from a corrupt file.
    fn verify_replicated(
        &self,
        volume: &Volume,
        records: &RecordBytes,
        count: u64,
    ) -> io::Result<Vec<NewRecord>> {
        let start = self.end;
        let end = self.end + records.len();
        let file = BufferedRecords::new(start, [records]);
        let mut scanner = Scanner::new(&file, volume.version(), start, start, end).in_small_steps();
        let mut found = Vec::with_capacity(usize::try_from(count).unwrap_or(0).min(1 << 16));
        while let Some(record) = scanner.advance()? {
            let record = record.map_err(io::Error::other)?;
            let offset = Offset::from_bytes(record.offset).ok_or_else(|| {
                io::Error::other("the replicated records exceed the maximum volume file size")
            })?;
            let row = IndexRow { key: record.key, offset, size: RowSize::of_log(record.size) };
            found.push(NewRecord { row, cookie: record.cookie, ts: record.ts });
        }
        if found.len() as u64 == count {
            return Ok(found);
        }
        let sent = found.len();
        Err(io::Error::other(format!(
            "invalid replication batch: expected {count} records, received {sent}"
        )))
    }

    /// Makes all appended records durable. If the sync fails, the volume is marked as failed.
    pub(super) fn sync(&self, volume: &Volume) -> Result<(), ActionFailure> {
        let before_sync = volume.clock().boot();
        let dat = volume.published().dat.clone();
        dat.sync_data().map_err(|error| {
            volume.fail("syncing the volume file", &error);
            ActionFailure::Disk
        })?;
        let took = volume.clock().since(before_sync);
        let metrics = &volume.shared.metrics;
        volume.dir().note_sync(took);
        metrics.fsync_seconds.observe(took.as_secs_f64());
        #[expect(clippy::cast_precision_loss, reason = "a batch has at most thousands of writes")]
        metrics.commit_batch_size.observe(self.pending.len() as f64);
        Ok(())
    }

    /// Makes the committed records before `end` visible: adds them to the index, the map and the
    /// counters, and queues the responses to their clients.
    pub(super) fn publish(&mut self, volume: &Volume, end: LogIndex) {
        let count = usize::try_from(end.0.saturating_sub(self.indexed.0)).unwrap_or(usize::MAX);
        if count == 0 {
            return;
        }
        if !self.idx_is_broken
            && let Err(error) = self.append_rows(volume, count)
        {
            // If the index file was removed or replaced, its restore adds the missing rows.
            if !self.probe_files(volume) {
                volume.fail("writing the index file", &error);
            }
            self.idx_is_broken = true;
        }
        let mut published = volume.published.write();
        let revision = published.revision;
        for record in self.pending.take(count) {
            let IndexRow { key, offset, size } = record.row;
            let entry = Entry { offset, size };
            let before = published.map.insert(key, entry);
            if let Some(before) = before {
                volume.scrubbed.clear(Place { revision, offset: before.offset.as_bytes() });
            }
            published.counters.moved(key, before, entry, CURRENT_VERSION);
            published.counters.written(record.ts);
            published.forget_newer(key, end);
        }
        let next = self.pending.records().next();
        published.end = next.map_or(self.end, |record| record.row.offset.as_bytes());
        published.log_end = end;
        drop(published);
        self.indexed = end;
        volume.progress.advance();
        self.responses.extend(self.pending.take_committed_waiters(end));
    }

    /// Appends the rows of the first `count` pending records to the index. After a bad sector they
    /// stay in memory until the index is rebuilt, and on a full disk until there is space.
    fn append_rows(&mut self, volume: &Volume, count: usize) -> io::Result<()> {
        let rows = || self.pending.records().take(count).map(|record| record.row);
        self.idx.reopen(volume)?;
        match self.idx.append(rows()) {
            Err(_) if self.idx.stop_at_bad_sector() => {
                volume.shared.outbox.mend(volume.id(), None);
                self.idx.append(rows())
            }
            Err(error) if DiskFailure::Full.caused(&error) => {
                volume.dir.space().note_write_error(&error, 0);
                self.idx.wait_for_space();
                self.idx.append(rows())
            }
            appended => appended,
        }
    }

    /// Queues a message in the outbox. A batch refers to its records by their range in the file. If
    /// the index cannot locate them, it goes without, and its receiver asks for a file transfer.
    pub(super) fn send(
        &mut self,
        volume: &Volume,
        to: ServerId,
        message: Message,
        payload: &Payload<'_>,
    ) {
        let records = match &message.word {
            MessageBody::Batch { run, .. } if run.count > 0 => {
                let range = self.range_of(volume, run).inspect_err(|error| {
                    tracing::warn!(volume = %volume.id(), "cannot send the log to server {to}: {error}");
                });
                range.ok().map(|range| Records { dat: self.file_to_send(volume, payload), range })
            }
            _ => None,
        };
        volume.shared.outbox.send(volume.id(), to, Outgoing { message, records });
    }

    /// The file range of the records of `segment`.
    fn range_of(&mut self, volume: &Volume, segment: &Segment) -> io::Result<Range<u64>> {
        let start = self.offset_of(volume, segment.first)?;
        let end = self.offset_of(volume, segment.first.after(segment.count))?;
        if self.start.offset <= start && start < end && end <= self.end {
            Ok(start..end)
        } else {
            Err(io::Error::other("the index file is corrupt"))
        }
    }

    /// The source from which to send a batch: the volume file, overlaid with the upload buffers if
    /// the records bypassed the page cache or are all long enough to be sent one by one.
    fn file_to_send(&mut self, volume: &Volume, payload: &Payload<'_>) -> Arc<dyn VolumeFile> {
        let dat = volume.published().dat.clone();
        let Payload::Writes(batch) = payload else { return dat };
        let records = batch.records.iter().map(|record| &record.bytes);
        let are_long = records.clone().all(|record| record.len() >= SENT_FROM_BUFFER_BYTES);
        if !are_long && !is_direct(records.clone()) {
            return dat;
        }
        let start = batch.end - records.clone().map(RecordBytes::len).sum::<u64>();
        let buffered = Arc::new(BufferedRecords::new(start, records));
        let overlay = Overlay::new(dat, &buffered);
        self.pending.keep_buffers(self.replica.log().end, volume.clock().boot(), buffered);
        Arc::new(overlay)
    }

    /// The file offset of the record with this log index. Index rows are in log order.
    pub(in crate::engine) fn offset_of(
        &mut self,
        volume: &Volume,
        index: LogIndex,
    ) -> io::Result<u64> {
        if index >= self.indexed {
            let number = usize::try_from(index.0 - self.indexed.0).unwrap_or(usize::MAX);
            let record = self.pending.records().nth(number);
            return Ok(record.map_or(self.end, |record| record.row.offset.as_bytes()));
        }
        self.idx.reopen(volume)?;
        let count = self.indexed.0 - index.0;
        let row = self.idx.row_before_end(count)?;
        let next = match count {
            1 => self.offset_of(volume, self.indexed)?,
            _ => self.idx.row_before_end(count - 1)?.offset.as_bytes(),
        };
        // Rows have no checksums, but the records of the log adjoin.
        let offset = row.offset.as_bytes();
        if offset + record_len(row.size.body_len(), volume.version()) != next {
            return Err(io::Error::other("the index file is corrupt"));
        }
        Ok(offset)
    }

    /// Truncates the log at `end` to match the epoch's first member. That member lacks the later
    /// records, so none of them was committed, unless it restarted on an old copy of its disk.
    pub(super) fn truncate(&mut self, volume: &Volume, end: LogIndex) -> Result<(), ActionFailure> {
        self.truncate_files(volume, end).map_err(|error| {
            volume.fail("truncating unreplicated records", &error);
            ActionFailure::Disk
        })?;
        self.fail_waiters(volume, end);
        Ok(())
    }

    fn truncate_files(&mut self, volume: &Volume, end: LogIndex) -> io::Result<()> {
        let len = self.offset_of(volume, end)?;
        self.save_truncated(volume, len)?;
        if end < self.indexed {
            self.unpublish(volume, end, len)?;
        }
        self.pending.truncate(usize::try_from(end.0 - self.indexed.0).unwrap_or(usize::MAX));
        {
            let mut published = volume.published.write();
            published.newer.clear();
            published.repair_end = published.repair_end.min(len);
        }
        self.publish_uncommitted(volume, 0);
        let dat = volume.published().dat.clone();
        // A file cannot be truncated inside a bad sector. Its repair clears the remainder.
        let file_len = bad_sector_across(&*dat, len)?.map_or(len, |sector| sector.end);
        if file_len < dat.len()? {
            dat.truncate(file_len)?;
        }
        dat.sync_data()?;
        (self.end, self.fill) = (len, FillAhead::at_rest(len));
        self.fill.reaches(file_len);
        self.sector_copies.clear();
        Ok(())
    }

    /// Saves the bytes from offset `len` on to the trash before they are truncated. If no replica
    /// kept running, this one may have had the newest data.
    fn save_truncated(&self, volume: &Volume, len: u64) -> io::Result<()> {
        let dat = ZeroFilled::new(volume.published().dat.clone());
        let mut bytes = FileRange::new(&dat, len..self.end);
        let now_ns = volume.clock().wall_ns();
        let kept = volume.dir.trash().keep_torn(&volume.name.stem(), now_ns, &mut bytes)?;
        tracing::warn!(
            volume = %volume.id(),
            "truncating the last {} bytes of the volume file, which no other replica has; saved \
             as {}",
            self.end - len, kept.display()
        );
        Ok(())
    }

    /// Removes the records from log index `end`, at file offset `len`, from the index and the map.
    /// Recovery indexes every record that it finds, committed or not. No read has seen them,
    /// because this replica serves none until an epoch includes this run of the server.
    fn unpublish(&mut self, volume: &Volume, end: LogIndex, len: u64) -> io::Result<()> {
        self.idx.reopen(volume)?;
        let (map, idx, mut counters) = self.idx.without_last(self.indexed.0 - end.0)?;
        (self.idx, self.indexed) = (idx, end);
        let mut published = volume.published.write();
        counters.modified_at_secs = published.counters.modified_at_secs;
        (published.map, published.counters) = (map, counters);
        (published.end, published.log_end) = (len, end);
        drop(published);
        // Write the checkpoint before the file is truncated, so that no checkpoint covers missing
        // records.
        self.write_sidecar(volume)
    }
}

/// Logs why a write was refused, and asks for the repair of the sector.
fn report_bad_last_sector(volume: &Volume) {
    tracing::error!(
        volume = %volume.id(),
        "cannot append to {}: it ends in a bad sector; if later writes fail too, drain this disk",
        volume.name.dat(volume.dir.path()).display()
    );
    volume.ask_to_mend(None);
}
