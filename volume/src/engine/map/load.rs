//! Bulk-loads a map from the rows of an index, in log order.
//!
//! Rows with rising keys go straight into the map. The others (late keys, overwrites and deletes)
//! are buffered, sorted and merged, so that each block is repacked once for many of them. The map
//! and the reported replacements are those of inserting each row singly; only rows of different
//! keys are reported in another order.

use dulse_shared::id::NeedleKey;

use super::{
    entry::{Entry, Row},
    needle_map::NeedleMap,
};

/// Out-of-order rows are merged once they number the map's length divided by this. That is enough
/// for a merge to pay, at a temporary 3 bytes per needle, which is less than the map uses.
const LATE_PART: usize = 8;
/// The minimum number of out-of-order rows (400 KB) that triggers a merge, so that a small map is
/// not merged all the time.
const MIN_LATE: usize = 1 << 14;

/// Builds a map from index rows.
#[derive(Debug, Default)]
pub struct Loader {
    map: NeedleMap,
    /// The buffered rows whose keys are below the map's tail, in order of arrival.
    late: Vec<Row>,
}

impl Loader {
    /// Sets the entry of `key`. `moved` is called with the old and the new entry of each change,
    /// now or during a later call.
    pub fn enter(
        &mut self,
        key: NeedleKey,
        entry: Entry,
        mut moved: impl FnMut(NeedleKey, Option<Entry>, Entry),
    ) {
        // The tail's first key only rises, so once a key is buffered, all its later rows are too.
        if self.map.is_of_tail(key.as_u64()) {
            moved(key, self.map.insert(key, entry), entry);
            return;
        }
        self.late.push(Row::new(key, entry));
        if self.late.len() >= MIN_LATE.max(self.map.len() / LATE_PART) {
            self.merge_late(moved);
        }
    }

    /// Returns the complete map. `moved` is called for the changes that are still unreported.
    pub fn finish(mut self, moved: impl FnMut(NeedleKey, Option<Entry>, Entry)) -> NeedleMap {
        self.merge_late(moved);
        self.map
    }

    fn merge_late(&mut self, mut moved: impl FnMut(NeedleKey, Option<Entry>, Entry)) {
        // The sort must be stable, so that the rows of one key keep their order.
        self.late.sort_by_key(|row| row.key);
        self.map.merge(&self.late, |before, after| {
            if let Some(key) = NeedleKey::new(after.key) {
                moved(key, before.map(Row::entry), after.entry());
            }
        });
        self.late.clear();
    }
}
