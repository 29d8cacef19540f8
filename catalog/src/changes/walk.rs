//! Decides what a back end reads from one snapshot for `Catalog::export_changes`. It performs no
//! I/O.

use std::{collections::HashSet, sync::Arc};

use dulse_shared::wire::{Problem, Row};

use crate::changes::log::{
    SLOTS_KEY, {self},
};

const ROWS_PER_STEP: usize = 500;
/// The maximum number of keys that are remembered to avoid duplicates. A key that changes again
/// after this many others is exported twice.
const MAX_RECENT_KEYS: usize = 50_000;

/// The next read that a back end must perform to export changes. Everything that it reads is
/// exported.
pub enum Step {
    /// Read up to `limit` log records, from `from` up to [`log::END`], and pass them to
    /// [`Walk::add_records`].
    Records { from: String, limit: usize },
    /// Read the rows with these keys, and pass each through [`Walk::exported`].
    Rows(Vec<String>),
}

/// The sequence of reads for one export of changes.
pub struct Walk {
    next_record: Option<String>,
    unread: Vec<String>,
    recent: HashSet<String>,
}

impl Walk {
    pub fn since(segment: u64) -> Self {
        let next_record = Some(log::segment_start(segment));
        Self { next_record, unread: vec![SLOTS_KEY.to_owned()], recent: HashSet::new() }
    }

    /// Returns the next read to perform, or `None` when the export is complete.
    pub fn next_step(&mut self) -> Option<Step> {
        if self.unread.is_empty() {
            return Some(Step::Records { from: self.next_record.take()?, limit: ROWS_PER_STEP });
        }
        Some(Step::Rows(self.unread.split_off(self.unread.len().saturating_sub(ROWS_PER_STEP))))
    }

    pub fn add_records(&mut self, records: &[(Arc<str>, Row)]) -> Result<(), Problem> {
        if self.recent.len() > MAX_RECENT_KEYS {
            self.recent.clear();
        }
        for (_, record) in records {
            let keys = log::keys_of(&record.value)?.into_iter();
            self.unread.extend(keys.filter(|key| self.recent.insert(key.clone())));
        }
        self.next_record = records.last().map(|(key, _)| format!("{key}\0"));
        Ok(())
    }

    /// Converts a row that was looked up to its exported form, in which an absent row has revision
    /// 0.
    pub fn exported(key: &str, row: Option<Row>) -> (Arc<str>, Row) {
        (key.into(), row.unwrap_or_else(|| Row { revision: 0, value: Arc::default() }))
    }
}
