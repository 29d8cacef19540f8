//! A needle's entry in the map, and its form as the plain numbers that blocks pack.

use dulse_shared::id::NeedleKey;

use crate::format::{Offset, RowSize};

/// A needle's location in the volume file: the offset and size of its newest record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Entry {
    /// The offset of the needle's record, or of its tombstone if it was deleted.
    pub offset: Offset,
    /// The body size in the record's header, or a tombstone if the needle was deleted.
    pub size: RowSize,
}

/// A needle's key and map entry as plain integers, the form that blocks pack.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Row {
    pub(super) key: u64,
    /// The offset in units of 8 bytes.
    pub(super) units: u64,
    /// The body size plus one, or [`TOMBSTONE`] for a deleted needle.
    pub(super) coded_size: u32,
}

/// The coded size of a deleted needle. It is the lowest value, so a block can hold deleted needles
/// without a wider size column.
pub(super) const TOMBSTONE: u32 = 0;

impl Row {
    pub(super) fn new(key: NeedleKey, entry: Entry) -> Self {
        // A record's size is far below `u32::MAX`, which would be taken for a tombstone.
        let coded_size = match entry.size {
            RowSize::Live(size) => size.wrapping_add(1),
            RowSize::Tombstone => TOMBSTONE,
        };
        Self { key: key.as_u64(), units: entry.offset.as_units(), coded_size }
    }

    pub(super) fn entry(self) -> Entry {
        let size = match self.coded_size {
            TOMBSTONE => RowSize::Tombstone,
            coded => RowSize::Live(coded - 1),
        };
        Entry { offset: Offset::from_units(self.units), size }
    }
}
