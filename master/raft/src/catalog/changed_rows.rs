//! Reads the change log from a given segment on, together with the rows that it names, all from one
//! consistent state of the catalog.

use std::io;

use dulse_catalog::changes::{Step, Walk, log};

use super::{
    file::KeyedRow,
    merge::{MergedRows, UnflushedRows},
    view::View,
};

pub(super) struct ChangedRows {
    walk: Walk,
    changed: UnflushedRows,
    view: View,
    found: Vec<KeyedRow>,
}

impl ChangedRows {
    pub(super) fn new(changed: UnflushedRows, view: &View, segment: u64) -> Self {
        Self { walk: Walk::since(segment), changed, view: view.clone(), found: Vec::new() }
    }

    pub(super) fn next(&mut self) -> io::Result<Option<KeyedRow>> {
        while self.found.is_empty()
            && let Some(step) = self.walk.next_step()
        {
            self.found = match step {
                Step::Records { from, limit } => self.records(&from, limit)?,
                Step::Rows(keys) => {
                    keys.iter().map(|key| self.row(key)).collect::<io::Result<_>>()?
                }
            };
        }
        Ok(self.found.pop())
    }

    fn records(&mut self, from: &str, limit: usize) -> io::Result<Vec<KeyedRow>> {
        let mut rows = MergedRows::new(self.changed.clone(), &self.view, from)?;
        let mut records = Vec::new();
        while records.len() < limit
            && let Some(record) = rows.next()?.filter(|(key, _)| &**key < log::END)
        {
            records.push(record);
        }
        self.walk.add_records(&records).map_err(|problem| io::Error::other(problem.message))?;
        Ok(records)
    }

    fn row(&self, key: &str) -> io::Result<KeyedRow> {
        let row = match self.changed.binary_search_by(|(changed, _)| (**changed).cmp(key)) {
            Ok(index) => self.changed[index].1.clone(),
            Err(_) => self.view.row(key)?,
        };
        Ok(Walk::exported(key, row))
    }
}
