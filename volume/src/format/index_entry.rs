//! One row of an index file.
//!
//! A row that parses has a key other than 0 and a valid size. The caller checks whether its offset
//! is inside the volume file.

use dulse_shared::id::NeedleKey;

use super::{MAX_BODY_LEN, Offset, OffsetWidth};

/// The value of an index row's size field for a deleted needle.
const TOMBSTONE_SIZE: u32 = 0xffff_ffff;

/// One row of an index file: a needle's location, or its deletion, when the row was appended.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct IndexRow {
    pub key: NeedleKey,
    /// The offset of the needle's record, or of its tombstone.
    pub offset: Offset,
    /// The record's body length, or a tombstone if the needle was deleted.
    pub size: RowSize,
}

/// The size field of an index row: a live needle's body length, or a deletion.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum RowSize {
    /// A live needle with this body length in bytes. 0 is another program's empty needle.
    Live(u32),
    /// The needle was deleted.
    Tombstone,
}

impl RowSize {
    /// The row size of a record that dulse wrote, where only a tombstone has an empty body.
    pub const fn of_log(body_len: u32) -> Self {
        if body_len == 0 { Self::Tombstone } else { Self::Live(body_len) }
    }

    /// Length of the record's body in bytes: a tombstone has none.
    pub const fn body_len(self) -> u32 {
        match self {
            Self::Live(size) => size,
            Self::Tombstone => 0,
        }
    }
}

impl IndexRow {
    /// Parses an index row. `None` unless `bytes` is exactly one valid row.
    pub fn parse(bytes: &[u8], width: OffsetWidth) -> Option<Self> {
        let (key, rest) = bytes.split_first_chunk()?;
        let (lower, rest) = rest.split_first_chunk()?;
        // The highest byte of a five-byte offset comes after the four lower ones.
        let (highest, size) = rest.split_last_chunk()?;
        let highest = match (width, highest) {
            (OffsetWidth::Four, []) => 0,
            (OffsetWidth::Five, [highest]) => *highest,
            _ => return None,
        };
        let units = u64::from(highest) << 32 | u64::from(u32::from_be_bytes(*lower));
        let size = match u32::from_be_bytes(*size) {
            TOMBSTONE_SIZE => RowSize::Tombstone,
            size if size <= MAX_BODY_LEN => RowSize::Live(size),
            _ => return None,
        };
        let key = NeedleKey::new(u64::from_be_bytes(*key))?;
        Some(Self { key, offset: Offset::from_units(units), size })
    }

    /// Appends the row to `rows`. An offset beyond the width's `max_bytes` would lose its upper
    /// bits: the writer keeps volumes below that.
    pub fn write_to(&self, rows: &mut Vec<u8>, width: OffsetWidth) {
        debug_assert!(self.offset.as_bytes() < width.max_bytes());
        rows.extend_from_slice(&self.key.as_u64().to_be_bytes());
        let [.., high, o0, o1, o2, o3] = self.offset.as_units().to_be_bytes();
        rows.extend_from_slice(&[o0, o1, o2, o3]);
        if width == OffsetWidth::Five {
            rows.push(high);
        }
        let size = match self.size {
            RowSize::Live(size) => size,
            RowSize::Tombstone => TOMBSTONE_SIZE,
        };
        rows.extend_from_slice(&size.to_be_bytes());
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_highest_byte_of_a_wide_offset_comes_last() {
        let row = IndexRow {
            key: NeedleKey::new(0x0102).unwrap(),
            offset: Offset::from_units(0x05_0102_0304),
            size: RowSize::Tombstone,
        };
        let mut bytes = Vec::new();
        row.write_to(&mut bytes, OffsetWidth::Five);
        assert_eq!(bytes, [0, 0, 0, 0, 0, 0, 1, 2, 1, 2, 3, 4, 5, 0xff, 0xff, 0xff, 0xff]);
        assert_eq!(IndexRow::parse(&bytes, OffsetWidth::Five), Some(row));
    }

    #[test]
    fn a_row_has_a_key_a_possible_size_and_the_right_length() {
        let mut row = [0_u8; 16];
        assert_eq!(IndexRow::parse(&row, OffsetWidth::Four), None);
        row[7] = 1;
        assert!(IndexRow::parse(&row, OffsetWidth::Four).is_some());
        assert_eq!(IndexRow::parse(&row, OffsetWidth::Five), None);
        assert_eq!(IndexRow::parse(&row[..15], OffsetWidth::Four), None);
        row[12] = 0x80;
        assert_eq!(IndexRow::parse(&row, OffsetWidth::Four), None);
    }

    proptest! {
        #[test]
        fn a_row_is_read_back_as_written(
            key in 1_u64..,
            units in 0_u64..1 << 40,
            size in prop::option::of(0..=MAX_BODY_LEN),
            is_wide: bool,
        ) {
            let width = if is_wide { OffsetWidth::Five } else { OffsetWidth::Four };
            let row = IndexRow {
                key: NeedleKey::new(key).unwrap(),
                offset: Offset::from_units(if is_wide { units } else { units >> 8 }),
                size: size.map_or(RowSize::Tombstone, RowSize::Live),
            };
            let mut bytes = Vec::new();
            row.write_to(&mut bytes, width);
            prop_assert_eq!(bytes.len(), width.row_len());
            prop_assert_eq!(IndexRow::parse(&bytes, width), Some(row));
        }
    }
}
