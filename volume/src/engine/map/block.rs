//! A block of up to 256 rows in key order, with frame-of-reference encoding: each column stores
//! offsets from its minimum, in as many bits as the largest needs.
//!
//! Rows are consecutive in one exact allocation, each with its key, offset and size together, so a
//! well-guessed search touches one or two cache lines. A block is never empty, and is repacked when
//! a row does not fit its columns. The directory decides which block a key belongs to.

use super::{
    bits::{self, Packer},
    entry::{Row, TOMBSTONE},
    search::{Slope, last_at_most},
};

/// The maximum number of rows in a block. The block's fixed overhead is then a third of a byte per
/// needle, and packing takes a microsecond.
pub(super) const BLOCK_LEN: usize = 256;

/// Up to 256 bit-packed rows of the needle map. The first key is stored in the directory instead,
/// which halves this struct, so that a volume's many randomly accessed blocks fit in the CPU cache.
#[derive(Clone, Debug)]
pub(super) struct Block {
    words: Box<[u64]>,
    units_base: u64,
    /// The value that stored sizes are relative to: one less than the lowest coded size of a live
    /// needle, so that 0 still means a tombstone.
    size_base: u32,
    /// The index of the last row: the number of rows minus one.
    last: u8,
    key_width: u8,
    units_width: u8,
    size_width: u8,
}

const _: () = assert!(size_of::<Block>() == 32);
const _: () = assert!(BLOCK_LEN == u8::MAX as usize + 1);

impl Block {
    /// Packs 1 to [`BLOCK_LEN`] rows, which must have distinct keys in ascending order.
    pub(super) fn pack(rows: &[Row]) -> Self {
        let first_key = rows.first().map_or(0, |row| row.key);
        let last_key = rows.last().map_or(0, |row| row.key);
        let mut units_base = u64::MAX;
        let mut max_units = 0;
        let mut min_size = u32::MAX;
        let mut max_size = TOMBSTONE;
        for row in rows {
            units_base = units_base.min(row.units);
            max_units = max_units.max(row.units);
            max_size = max_size.max(row.coded_size);
            // A tombstone wraps around to the highest number and so is never the lowest.
            min_size = min_size.min(row.coded_size.wrapping_sub(1));
        }
        let size_base = if max_size == TOMBSTONE { 0 } else { min_size };
        #[expect(clippy::cast_possible_truncation, reason = "the caller gives at most 256")]
        let last = rows.len().saturating_sub(1) as u8;
        let mut block = Self {
            words: Box::default(),
            units_base,
            size_base,
            last,
            key_width: bits::width_of(last_key - first_key),
            units_width: bits::width_of(max_units.saturating_sub(units_base)),
            size_width: bits::width_of(u64::from(max_size.saturating_sub(size_base))),
        };
        let mut packer = Packer::new(rows.len() * block.stride());
        for row in rows {
            block.push_row(&mut packer, first_key, *row);
        }
        block.words = packer.finish();
        block
    }

    pub(super) fn len(&self) -> usize {
        usize::from(self.last) + 1
    }

    /// Unpacks the row at `index`, which must be less than the block's length.
    #[inline]
    pub(super) fn row(&self, first_key: u64, index: usize) -> Row {
        let (key, units, size) = self.distances(index);
        #[expect(clippy::cast_possible_truncation, reason = "the column is at most 32 bits wide")]
        let size = size as u32;
        let coded_size = if size == TOMBSTONE { TOMBSTONE } else { self.size_base + size };
        Row { key: first_key + key, units: self.units_base + units, coded_size }
    }

    #[inline]
    fn distances(&self, index: usize) -> (u64, u64, u64) {
        let words = &self.words;
        let stride = self.stride();
        let bit = index * stride;
        let (units_bit, size_bit) = self.columns(bit);
        let key = self.key_width;
        let units = self.units_width;
        let size = self.size_width;
        if stride > 64 {
            let key = bits::read(words, bit, key);
            return (key, bits::read(words, units_bit, units), bits::read(words, size_bit, size));
        }
        // One read suffices: most rows have at most 64 bits.
        let row = bits::read(words, bit, key + units + size);
        let rest = row.unbounded_shr(u32::from(key));
        let units_distance = rest & bits::highest(units);
        (row & bits::highest(key), units_distance, rest.unbounded_shr(u32::from(units)))
    }

    pub(super) fn rows(&self, first_key: u64) -> impl Iterator<Item = Row> + '_ {
        (0..self.len()).map(move |index| self.row(first_key, index))
    }

    /// Searches for `key`, which must be at least `first_key`. Returns its index, or as the error
    /// the index at which to insert it. `end_key` is the next block's first key, if any.
    #[inline]
    pub(super) fn position(
        &self,
        first_key: u64,
        end_key: Option<u64>,
        key: u64,
    ) -> Result<usize, usize> {
        let distance = key - first_key;
        let stride = self.stride();
        let at = |index: usize| bits::read(&self.words, index * stride, self.key_width);
        let span = end_key.map_or_else(|| at(self.len() - 1), |end| end - first_key);
        let slope = Slope::new(self.len(), span);
        let found = last_at_most(distance, self.len(), slope, at);
        if at(found) == distance { Ok(found) } else { Err(found + 1) }
    }

    /// Overwrites the offset and size of the row at `index`. Returns `false` if they do not fit the
    /// block's column widths.
    pub(super) fn replace(&mut self, first_key: u64, index: usize, row: Row) -> bool {
        if !self.fits(first_key, row) {
            return false;
        }
        let (units_bit, size_bit) = self.columns(index * self.stride());
        let units = row.units - self.units_base;
        let size = self.size_distance(row);
        bits::overwrite(&mut self.words, units_bit, self.units_width, units);
        bits::overwrite(&mut self.words, size_bit, self.size_width, size);
        true
    }

    /// Inserts `row` at `index`. Returns `false` if the block is full, or the row does not fit its
    /// column widths.
    pub(super) fn insert(&mut self, first_key: u64, index: usize, row: Row) -> bool {
        if self.len() == BLOCK_LEN || !self.fits(first_key, row) {
            return false;
        }
        let at = index * self.stride();
        let end = self.len() * self.stride();
        let mut packer = Packer::new(end + self.stride());
        packer.copy(&self.words, 0, at);
        self.push_row(&mut packer, first_key, row);
        packer.copy(&self.words, at, end - at);
        self.words = packer.finish();
        self.last += 1;
        true
    }

    /// Appends the block's rows, merged with `newer`, to `merged`. Both are in key order. Of equal
    /// keys the last in `newer` wins, and `replaced` is called for each change.
    pub(super) fn merge(
        &self,
        first_key: u64,
        newer: &[Row],
        merged: &mut Vec<Row>,
        replaced: &mut impl FnMut(Option<Row>, Row),
    ) {
        let mut own = self.rows(first_key).peekable();
        for row in newer {
            while let Some(own) = own.next_if(|own| own.key <= row.key) {
                merged.push(own);
            }
            match merged.last_mut().filter(|last| last.key == row.key) {
                Some(last) => replaced(Some(std::mem::replace(last, *row)), *row),
                None => {
                    replaced(None, *row);
                    merged.push(*row);
                }
            }
        }
        merged.extend(own);
    }

    /// Whether the columns are wide enough for `row`, whose key is not below the first.
    fn fits(&self, first_key: u64, row: Row) -> bool {
        let within = |value: u64, base: u64, width| {
            value.checked_sub(base).is_some_and(|distance| distance <= bits::highest(width))
        };
        // A live needle's distance is at least 1.
        let is_size_above = row.coded_size == TOMBSTONE || row.coded_size > self.size_base;
        within(row.key, first_key, self.key_width)
            && within(row.units, self.units_base, self.units_width)
            && is_size_above
            && self.size_distance(row) <= bits::highest(self.size_width)
    }

    /// The row's size as the block stores it, relative to `size_base`; 0 for a tombstone.
    fn size_distance(&self, row: Row) -> u64 {
        u64::from(row.coded_size.saturating_sub(self.size_base))
    }

    /// Appends `row` to `packer`. The row must fit the block's column widths.
    #[inline]
    fn push_row(&self, packer: &mut Packer, first_key: u64, row: Row) {
        let key = row.key - first_key;
        let units = row.units - self.units_base;
        let size = self.size_distance(row);
        let key_width = self.key_width;
        let units_width = self.units_width;
        if self.stride() > 64 {
            packer.push(key, key_width);
            packer.push(units, units_width);
            packer.push(size, self.size_width);
            return;
        }
        let rest = units | size.unbounded_shl(u32::from(units_width));
        let row = key | rest.unbounded_shl(u32::from(key_width));
        packer.push(row, key_width + units_width + self.size_width);
    }

    /// The width of one packed row, in bits.
    #[inline]
    fn stride(&self) -> usize {
        usize::from(self.key_width) + usize::from(self.units_width) + usize::from(self.size_width)
    }

    /// The bit positions of the offset and the size in the row that starts at `bit`.
    #[inline]
    fn columns(&self, bit: usize) -> (usize, usize) {
        let units_bit = bit + usize::from(self.key_width);
        (units_bit, units_bit + usize::from(self.units_width))
    }
}

#[cfg(test)]
impl Block {
    pub(super) fn words_len(&self) -> usize {
        self.words.len()
    }
}
