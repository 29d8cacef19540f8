//! Lists a volume's live needles in file order, a bounded number at a time.
//!
//! The map is in key order, and a sorted copy of it might not fit in memory. So each pass over the
//! map picks the entries that come next in the file, while writes continue. New records lie past
//! the requested range, so an entry in it can disappear during a pass but not appear.

use std::ops::Range;

use dulse_shared::id::NeedleKey;

use crate::{
    engine::{map::Entry, volume::Volume},
    format::{RowSize, record_len},
};

/// The maximum number of entries that one pass over the map returns. At times twice as many are in
/// memory, at 24 bytes each.
const MAX_ENTRIES: usize = 1 << 18;

/// The key and location of a live needle or a tombstone, according to the map.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::engine) struct LiveEntry {
    pub(in crate::engine) offset: u64,
    pub(in crate::engine) key: NeedleKey,
    pub(in crate::engine) size: u32,
}

/// Lists the first live needles in the offset `range`, in file order, and returns the offset up to
/// which the list is complete. `None` if a compaction has replaced the file of `revision`.
pub(in crate::engine) fn live_entries(
    volume: &Volume,
    revision: u16,
    range: Range<u64>,
) -> Option<(Vec<LiveEntry>, u64)> {
    let mut picked = LowestOffsets { entries: Vec::new(), range, limit: MAX_ENTRIES };
    visit_live(volume, revision, |entry| picked.push(entry))?;
    Some(picked.finish())
}

/// Like [`live_entries`], for the tombstones.
pub(in crate::engine) fn tombstone_entries(
    volume: &Volume,
    revision: u16,
    range: Range<u64>,
) -> Option<(Vec<LiveEntry>, u64)> {
    let mut picked = LowestOffsets { entries: Vec::new(), range, limit: MAX_ENTRIES };
    visit_all(volume, revision, |key, entry| {
        if entry.size == RowSize::Tombstone {
            picked.push(LiveEntry { offset: entry.offset.as_bytes(), key, size: 0 });
        }
    })?;
    Some(picked.finish())
}

/// Lists the live needles whose records overlap one of the ordered `ranges`, in file order. `None`
/// if a compaction has replaced the file of `revision`.
pub(in crate::engine) fn live_entries_touching(
    volume: &Volume,
    revision: u16,
    ranges: &[Range<u64>],
) -> Option<Vec<LiveEntry>> {
    let mut entries = Vec::new();
    visit_live(volume, revision, |entry| {
        let end = entry.offset + record_len(entry.size, volume.version());
        let next = ranges.get(ranges.partition_point(|range| range.end <= entry.offset));
        if next.is_some_and(|range| range.start < end) {
            entries.push(entry);
        }
    })?;
    entries.sort_unstable_by_key(|entry| entry.offset);
    Some(entries)
}

/// Makes one pass over the map. `None` if a compaction has replaced the file of `revision`.
pub(in crate::engine) fn visit_live(
    volume: &Volume,
    revision: u16,
    mut visit: impl FnMut(LiveEntry),
) -> Option<()> {
    visit_all(volume, revision, |key, entry| {
        if let RowSize::Live(size) = entry.size {
            visit(LiveEntry { offset: entry.offset.as_bytes(), key, size });
        }
    })
}

fn visit_all(
    volume: &Volume,
    revision: u16,
    mut visit: impl FnMut(NeedleKey, Entry),
) -> Option<()> {
    let mut next = NeedleKey::new(1);
    while let Some(first) = next {
        let piece = volume.published().piece(first);
        if piece.revision != revision {
            return None;
        }
        for (key, entry) in piece.entries {
            visit(key, entry);
        }
        next = piece.next;
    }
    Some(())
}

/// Selects the entries with the lowest offsets in a range, from entries in any order.
struct LowestOffsets {
    entries: Vec<LiveEntry>,
    range: Range<u64>,
    limit: usize,
}

impl LowestOffsets {
    fn push(&mut self, entry: LiveEntry) {
        if self.range.contains(&entry.offset) {
            self.entries.push(entry);
            if self.entries.len() >= 2 * self.limit {
                self.shorten();
            }
        }
    }

    /// Keeps only the `limit` entries with the lowest offsets, and any ties with the last, and
    /// narrows the range to them.
    fn shorten(&mut self) {
        if self.entries.len() > self.limit {
            let at_limit = self.limit - 1;
            let (_, last, _) = self.entries.select_nth_unstable_by_key(at_limit, |e| e.offset);
            self.range.end = last.offset + 1;
            let end = self.range.end;
            self.entries.retain(|entry| entry.offset < end);
        }
    }

    fn finish(mut self) -> (Vec<LiveEntry>, u64) {
        self.shorten();
        self.entries.sort_unstable_by_key(|entry| entry.offset);
        (self.entries, self.range.end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bounded_passes_return_every_entry_of_a_range_in_file_order() {
        let offsets: Vec<u64> = (0..500_u64).map(|n| (n * 7919) % 500 * 8).collect();
        let mut found = Vec::new();
        let mut from = 80;
        while from < 3_200 {
            let mut picked = LowestOffsets { entries: Vec::new(), range: from..3_200, limit: 7 };
            for offset in &offsets {
                picked.push(LiveEntry {
                    offset: *offset,
                    key: NeedleKey::new(1).unwrap(),
                    size: 0,
                });
            }
            let (entries, end) = picked.finish();
            assert!(entries.len() <= 7 && end > from);
            found.extend(entries.iter().map(|entry| entry.offset));
            from = end;
        }
        assert_eq!(found, (10..400).map(|n| n * 8).collect::<Vec<u64>>());
    }
}
