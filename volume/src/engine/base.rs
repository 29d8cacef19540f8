//! Reads a volume's live needles as the *base*, which is the input of erasure coding, and relates a
//! replica to its volume's coding state.
//!
//! A volume with a coding state refuses uploads, and takes restored needles only in the stage `Coded`. A base
//! that is read from any committed state of an encoding therefore holds every needle that is live until
//! that stage, in the same version. Needles that are restored later stay in the stubs' logs.

use std::{collections::VecDeque, io, ops::Range, sync::Arc, time::Duration};

use dulse_shared::{
    id::Ts,
    wire::{
        CodingStage, Condition, Conversion, GenerationId, ReplicaReport, VolumeConfig, VolumeState,
    },
};

use super::{
    displaced::is_displaced,
    records::{LiveEntry, live_entries},
    volume::Volume,
};
use crate::{
    disk::{Stub, VolumeFile, ZeroFilled, read_exact_at},
    erasure::{BaseRow, RecordStream},
    format::{CURRENT_VERSION, Superblock, record_len},
};

/// The size at which a run of adjacent live records is read, instead of being extended further.
const PIECE_BYTES: u64 = 1 << 20;
/// How often the wait for a running compaction checks for cancellation.
const COMPACTION_WAIT: Duration = Duration::from_millis(200);

/// The offsets of the records in a base (the input of erasure coding), and their newest timestamp.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BaseExtent {
    pub(crate) records_start: u64,
    pub(crate) records_end: u64,
    pub(crate) own_from: u64,
    pub(crate) newest_stamp: Ts,
}

/// A callback that receives the next bytes to be erasure-coded, and the rows of the records that
/// they complete. An error aborts the read.
pub(crate) type BaseSink<'a> = dyn FnMut(&[u8], &[BaseRow]) -> io::Result<()> + 'a;

/// The shard generation that `volume` reads its needles from. `None` if it is a full replica and
/// not a stub.
pub(crate) fn base_of(volume: &Volume) -> Option<GenerationId> {
    volume.published().dat.stub().map(Stub::generation)
}

/// Whether `volume` counts against `--max-volumes`. A stub does not, nor does the empty replica that is about to
/// become one: a coded volume needs its stubs to take deletes.
pub(crate) fn takes_slot(volume: &Volume) -> bool {
    let is_awaiting_stub = || {
        let config = volume.config();
        config.has_stubs() && !config.has_member(volume.me.server)
    };
    base_of(volume).is_none() && !is_awaiting_stub()
}

/// The file of `volume`, if it is a stub.
pub(crate) fn stub_file(volume: &Volume) -> Option<Arc<dyn VolumeFile>> {
    Some(&volume.published().dat).filter(|dat| dat.stub().is_some()).cloned()
}

/// The conversion between full replica and stub, if any, that the current configuration requires of
/// `volume`.
pub(crate) fn conversion_of(volume: &Volume) -> Conversion {
    Conversion::of(volume.config().coding.as_deref(), base_of(volume))
}

/// Whether the volume is being encoded, switched or decoded, and so takes no restored needle.
pub(crate) fn is_converting(config: &VolumeConfig) -> bool {
    config.coding.as_ref().is_some_and(|coding| coding.stage != CodingStage::Coded)
}

/// Whether the replica's needles still exist: it is a full replica, or a stub whose shards are not
/// retired.
pub(crate) fn holds_data(volume: &Volume) -> bool {
    let config = volume.config();
    let is_listed =
        |base| config.coding.as_ref().is_some_and(|coding| coding.generation(base).is_some());
    base_of(volume).is_none_or(is_listed)
}

/// Whether this run of the server is a member of a writable epoch, and so has published every
/// committed record.
pub(crate) fn is_open_member(volume: &Volume) -> bool {
    volume.condition().takes_deletes()
}

/// Whether `volume` may be replaced by a stub of new shards now, which normally needs a writable
/// epoch. A stub whose shards were retired serves nothing until it switches, so it may also do so
/// in an epoch that was opened read-only with too few replicas: that has committed its whole log as
/// well.
pub(crate) fn may_switch(volume: &Volume) -> bool {
    let config = volume.config();
    let is_opened = matches!(config.state, VolumeState::ReadOnly { .. })
        && config.last_writable.as_ref().is_some_and(|last| last.epoch == config.epoch)
        && config.members.contains(&volume.me);
    is_open_member(volume)
        || (is_opened && volume.condition() == Condition::Sealed && !holds_data(volume))
}

pub(crate) fn replica_report(volume: &Volume) -> ReplicaReport {
    let epoch = volume.config().epoch;
    let file = stub_file(volume);
    let stub = file.as_deref().and_then(VolumeFile::stub);
    ReplicaReport {
        volume: volume.id(),
        epoch,
        base: stub.map(Stub::generation),
        is_sound: is_open_member(volume)
            && !volume.scrubbed.may_have_bad_needles()
            && !stub.is_some_and(Stub::has_corrupt_rows),
        wants_vacuum: stub.is_some_and(Stub::wants_vacuum),
    }
}

/// Streams a superblock and the volume's verified live records to `sink`, for erasure coding. While
/// this waits for a running compaction, `sink` gets empty slices, so that it can cancel.
pub(crate) fn read_base(volume: &Volume, sink: &mut BaseSink<'_>) -> io::Result<BaseExtent> {
    let _alone = loop {
        match volume.compaction.try_lock_for(COMPACTION_WAIT) {
            Some(alone) => break alone,
            None => sink(&[], &[])?,
        }
    };
    let (dat, revision, own_from, end) = {
        let published = volume.published();
        (published.dat.clone(), published.revision, published.own_from, published.end)
    };
    let records_start = volume.superblock.first_needle_offset().as_bytes();
    let mut start = Superblock { compaction_revision: 0, ..volume.superblock }.encode().to_vec();
    start.resize(records_start as usize, 0);
    sink(&start, &[])?;
    let records = RecordStream::new(records_start, u64::MAX);
    // A record on a bad sector then fails its own verification, and is the one that is named.
    let dat = ZeroFilled::new(dat);
    let mut reader = LiveReader {
        volume,
        dat: &dat,
        sink,
        records,
        chosen: 0..0,
        expected: VecDeque::new(),
        buffer: Vec::new(),
    };
    let mut from = 0;
    while from < end {
        let replaced = || io::Error::other("the volume file was replaced");
        let (entries, until) = live_entries(volume, revision, from..end).ok_or_else(replaced)?;
        entries.into_iter().try_for_each(|entry| reader.choose(entry, own_from))?;
        from = until;
    }
    reader.flush()?;
    let records_end = reader.records.end();
    Ok(BaseExtent {
        records_start,
        records_end,
        own_from: reader.records.own_from.min(records_end),
        newest_stamp: reader.records.newest_stamp,
    })
}

/// Reads neighbouring live records together.
struct LiveReader<'a, 's> {
    volume: &'a Volume,
    dat: &'a dyn VolumeFile,
    sink: &'a mut BaseSink<'s>,
    records: RecordStream,
    /// The range of the file to read next. `expected` lists the needles that the map has there.
    chosen: Range<u64>,
    expected: VecDeque<LiveEntry>,
    buffer: Vec<u8>,
}

impl LiveReader<'_, '_> {
    fn choose(&mut self, entry: LiveEntry, own_from: u64) -> io::Result<()> {
        let is_first_own = entry.offset >= own_from && self.records.own_from == u64::MAX;
        let is_full = self.chosen.end - self.chosen.start >= PIECE_BYTES;
        if is_first_own || is_full || entry.offset != self.chosen.end {
            self.flush()?;
            self.chosen = entry.offset..entry.offset;
        }
        if is_first_own {
            self.records.own_from = self.records.end();
        }
        self.chosen.end += record_len(entry.size, CURRENT_VERSION);
        self.expected.push_back(entry);
        Ok(())
    }

    fn flush(&mut self) -> io::Result<()> {
        let mut rows = Vec::new();
        while !self.chosen.is_empty() {
            if is_displaced(self.volume) {
                return Err(io::Error::other("the volume's files have to be restored first"));
            }
            let len = (self.chosen.end - self.chosen.start).min(2 * PIECE_BYTES);
            self.buffer.resize(len as usize, 0);
            let read = read_exact_at(self.dat, &mut self.buffer, self.chosen.start);
            read.map_err(|error| self.unreadable(&error))?;
            self.chosen.start += len;
            let verified = self.records.push(&self.buffer, &mut rows);
            for row in &rows {
                let is_it = |entry: &mut LiveEntry| (entry.key, entry.size) == (row.key, row.size);
                if self.expected.pop_front_if(is_it).is_none() {
                    return Err(self.unreadable(&"the index points to a different record"));
                }
            }
            verified.map_err(|error| self.unreadable(&error))?;
            (self.sink)(&self.buffer, &rows)?;
            rows.clear();
        }
        if self.expected.is_empty() {
            Ok(())
        } else {
            Err(self.unreadable(&"the record is longer than the index says"))
        }
    }

    /// Builds the error for the next expected needle, and requests its repair from another replica
    /// in case it is corrupt.
    fn unreadable(&self, reason: &dyn std::fmt::Display) -> io::Error {
        let Some(LiveEntry { key, .. }) = self.expected.front() else {
            return io::Error::other(reason.to_string());
        };
        self.volume.ask_to_mend(Some(*key));
        io::Error::other(format!(
            "cannot read needle {key} or the next ones: {reason}; list corrupt needles with `dulse \
             volume scrub`"
        ))
    }
}
