//! Reads the metadata of a volume's live needles in file order, while writes continue.

use std::io;

use dulse_shared::id::NeedleKey;

use super::{
    live::{LiveEntry, live_entries},
    reader::{Described, RecordReader},
};
use crate::{engine::volume::Volume, format::record_len};

/// The size up to which neighbouring records are read together, with their data. Of a larger record,
/// only the head and the tail are read.
const JOINED_BYTES: u64 = 64 << 10;
/// The most records that are read together. A client's request may have to wait for the core
/// that describes them.
const JOINED_RECORDS: usize = 128;
/// The minimum size of a read, so that the tail of a large record brings the head of the next.
const AHEAD_BYTES: u64 = 4 << 10;

/// How many large records ahead the tails are requested from the disk, so that their reads overlap.
const PREFETCHED_RECORDS: usize = 8;

pub(crate) trait NeedleVisitor {
    /// The length of the longest manifest that is read.
    const MAX_MANIFEST_BYTES: u64;

    /// Is called after reads from the disk, and may sleep.
    fn pace(&mut self, bytes: u64) -> io::Result<()>;

    /// `is_late` says that the needle was written after the walk began. An error ends the walk.
    fn visit(
        &mut self,
        key: NeedleKey,
        needle: io::Result<Described>,
        is_late: bool,
    ) -> io::Result<()>;
}

/// Visits every needle that stays live, even if it is overwritten meanwhile: the last pass over the
/// map has no upper bound. Fails if a vacuum replaces the file.
pub(crate) fn describe_live<V: NeedleVisitor>(volume: &Volume, visitor: &mut V) -> io::Result<()> {
    let version = volume.version();
    let (revision, first_end, mut reader) = {
        let published = volume.published();
        let reader = RecordReader::new(published.dat.clone(), version, published.own_from);
        (published.revision, published.end, reader.reading_ahead(AHEAD_BYTES, published.end))
    };
    let replaced = || io::Error::other("the volume was vacuumed meanwhile");
    let mut from = 0;
    while from < u64::MAX {
        let (entries, until) =
            live_entries(volume, revision, from..u64::MAX).ok_or_else(replaced)?;
        let mut rest = &entries[..];
        while let Some(first) = rest.first() {
            let length_to =
                |entry: &LiveEntry| entry.offset + record_len(entry.size, version) - first.offset;
            let neighbours = rest.iter().take(JOINED_RECORDS);
            let joined = neighbours.take_while(|entry| length_to(entry) <= JOINED_BYTES).count();
            if let Some(last) = rest[..joined].last() {
                reader.load(first.offset, length_to(last));
            } else if let Some(later) = rest.get(PREFETCHED_RECORDS) {
                let end = later.offset + record_len(later.size, version);
                reader.dat.begin_reading(end.saturating_sub(AHEAD_BYTES)..end + AHEAD_BYTES);
            }
            let (run, later) = rest.split_at(joined.max(1));
            for &LiveEntry { offset, key, size } in run {
                let needle = reader.describe(offset, key, size, V::MAX_MANIFEST_BYTES);
                visitor.visit(key, needle, offset >= first_end)?;
            }
            visitor.pace(reader.take_cost())?;
            rest = later;
        }
        from = until;
    }
    Ok(())
}
