//! A volume's needle map: packed blocks, and the highest keys as plain rows.
//!
//! Keys mostly arrive in nearly rising order. They go into the *tail*, a sorted vector of unpacked
//! rows. When it is full its lower half becomes a block, so a slightly late key still finds its
//! neighbours unpacked. Any other new key repacks one block. Every key in the tail is above every
//! packed one. Deleted keys stay as tombstones until the volume is compacted.

use dulse_shared::id::NeedleKey;

use super::{
    block::BLOCK_LEN,
    directory::{BlockPosition, Directory},
    entry::{Entry, Row},
};

/// The maximum number of unpacked rows in the map's tail: two blocks' worth.
pub(super) const TAIL_LEN: usize = 2 * BLOCK_LEN;

/// The maximum number of rows merged into a block at once, so that the result is at most two
/// blocks.
const MERGE_LEN: usize = BLOCK_LEN;

/// The sorted map of a volume's needles.
#[derive(Clone, Debug, Default)]
pub struct NeedleMap {
    pub(super) packed: Directory,
    /// The unpacked rows with the highest keys, in key order. Empty only if the whole map is.
    pub(super) tail: Vec<Row>,
    pub(super) len: usize,
    /// A scratch buffer for merges.
    merged: Vec<Row>,
}

impl NeedleMap {
    /// The number of keys in the map, tombstones included.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether the map has no keys, not even tombstones.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The highest key below `bound`; 0 if there is none.
    pub fn max_key_below(&self, bound: u64) -> u64 {
        let in_tail = self.tail.partition_point(|row| row.key < bound);
        let last = in_tail.checked_sub(1).and_then(|last| self.tail.get(last));
        last.map(|row| row.key).or_else(|| self.packed.last_below(bound)).unwrap_or(0)
    }

    /// Looks up the location of `key`. A deleted needle has an entry whose size is a tombstone.
    pub fn lookup(&self, key: NeedleKey) -> Option<Entry> {
        let key = key.as_u64();
        let row = if self.is_of_tail(key) {
            self.tail_position(key).ok().map(|index| self.tail[index])
        } else {
            self.packed.lookup(key)
        };
        row.map(Row::entry)
    }

    /// Sets the entry of `key`, and returns the previous one.
    pub fn insert(&mut self, key: NeedleKey, entry: Entry) -> Option<Entry> {
        let row = Row::new(key, entry);
        let before = match self.packed.place_of(row.key) {
            Some(place) if !self.is_of_tail(row.key) => self.insert_packed(place, row),
            _ => self.insert_tail(row),
        };
        before.map(Row::entry)
    }

    /// All entries in key order.
    pub fn iter(&self) -> impl Iterator<Item = (NeedleKey, Entry)> + '_ {
        let rows = self.packed.rows().chain(self.tail.iter().copied());
        rows.filter_map(|row| Some((NeedleKey::new(row.key)?, row.entry())))
    }

    /// The entries from `key` on, in key order.
    pub fn iter_from(&self, key: NeedleKey) -> impl Iterator<Item = (NeedleKey, Entry)> + '_ {
        let first = key.as_u64();
        let rows = self.packed.rows_from(first).chain(self.tail.iter().copied());
        let rows = rows.skip_while(move |row| row.key < first);
        rows.filter_map(|row| Some((NeedleKey::new(row.key)?, row.entry())))
    }

    /// Whether `key` belongs in the unpacked tail, which covers all keys from its first one upward.
    pub(super) fn is_of_tail(&self, key: u64) -> bool {
        self.packed.is_empty() || self.tail.first().is_none_or(|first| key >= first.key)
    }

    /// Merges `rows`, which are sorted by key and belong below the tail, into the packed blocks. Of
    /// equal keys the last wins. `replaced` is called with the old and the new row of each change.
    pub(super) fn merge(&mut self, rows: &[Row], mut replaced: impl FnMut(Option<Row>, Row)) {
        let mut left = rows;
        while let Some(first) = left.first()
            && let Some(place) = self.packed.place_of(first.key)
        {
            let ends_before = |row: &Row| place.end_key.is_none_or(|end| row.key < end);
            let count = left.iter().take(MERGE_LEN).take_while(|row| ends_before(row)).count();
            let (run, rest) = left.split_at(count);
            self.merge_run(place, run, &mut replaced);
            left = rest;
        }
    }

    fn merge_run(
        &mut self,
        place: BlockPosition,
        run: &[Row],
        replaced: &mut impl FnMut(Option<Row>, Row),
    ) {
        self.merged.clear();
        let block = self.packed.block(place);
        block.merge(place.first_key, run, &mut self.merged, replaced);
        self.len += self.merged.len() - block.len();
        self.packed.replace(place, &self.merged);
    }

    fn insert_packed(&mut self, place: BlockPosition, row: Row) -> Option<Row> {
        let block = self.packed.block_mut(place);
        let first_key = place.first_key;
        if row.key >= first_key {
            match block.position(first_key, place.end_key, row.key) {
                Ok(index) => {
                    let before = block.row(first_key, index);
                    if block.replace(first_key, index, row) {
                        return Some(before);
                    }
                }
                Err(index) if block.insert(first_key, index, row) => {
                    self.len += 1;
                    return None;
                }
                Err(_) => {}
            }
        }
        let mut before = None;
        self.merge_run(place, &[row], &mut |replaced, _| before = replaced);
        before
    }

    fn insert_tail(&mut self, row: Row) -> Option<Row> {
        match self.tail_position(row.key) {
            Ok(index) => return Some(std::mem::replace(&mut self.tail[index], row)),
            Err(index) => self.tail.insert(index, row),
        }
        self.len += 1;
        if self.tail.len() == TAIL_LEN {
            self.packed.push(&self.tail[..BLOCK_LEN]);
            self.tail.drain(..BLOCK_LEN);
        }
        None
    }

    fn tail_position(&self, key: u64) -> Result<usize, usize> {
        match self.tail.last() {
            Some(last) if key <= last.key => self.tail.binary_search_by_key(&key, |row| row.key),
            _ => Err(self.tail.len()),
        }
    }
}
