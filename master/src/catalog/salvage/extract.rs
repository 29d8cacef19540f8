//! Reads every reachable row that verifies from a damaged table, and notes where rows may be lost.
//!
//! An invalid page ends an iteration. The walk then seeks to a later key that is readable, and reads
//! backwards from there to the other edge of the damage.

use std::{
    io,
    ops::Bound::{Excluded, Included, Unbounded},
};

use dulse_catalog::checksum::Digest;
use dulse_shared::wire::{Row, behind_all};

use crate::catalog::file::{StoredRow, Table};

/// Keys from `from` up to, but excluding, `to`. Without `to` it has no end.
pub(super) struct Gap {
    pub(super) from: String,
    pub(super) to: Option<String>,
}

#[derive(Default)]
pub(super) struct Extracted {
    pub(super) digest: Digest,
    pub(super) gaps: Vec<Gap>,
}

struct Walk<'a, F> {
    table: &'a Table,
    keep: F,
    extracted: Extracted,
    /// All keys before this one are done.
    position: String,
}

/// Calls `keep` once for each row that verifies, in no particular order.
pub(super) fn extract(
    table: &Table,
    keep: impl FnMut(&str, Row) -> io::Result<()>,
) -> io::Result<Extracted> {
    let mut walk = Walk { table, keep, extracted: Extracted::default(), position: String::new() };
    while walk.forward()? {
        let resume = walk.readable_key();
        walk.backward(resume.clone())?;
        let Some(resume) = resume else { break };
        walk.position = resume;
    }
    Ok(walk.extracted)
}

impl<F: FnMut(&str, Row) -> io::Result<()>> Walk<'_, F> {
    /// Returns whether an invalid page stopped it before the end.
    fn forward(&mut self) -> io::Result<bool> {
        let mut range = self.table.range(Included(&self.position), Unbounded)?;
        let mut is_in_gap = false;
        loop {
            let next = match range.forward() {
                Err(_) => return Ok(true),
                Ok(None) => None,
                Ok(Some(Ok(stored))) if *stored.key >= *self.position => Some(stored),
                Ok(Some(_)) => {
                    is_in_gap = true;
                    continue;
                }
            };
            if std::mem::take(&mut is_in_gap) {
                let to = next.as_ref().map(|stored| stored.key.to_string());
                self.extracted.gaps.push(Gap { from: self.position.clone(), to });
            }
            let Some(stored) = next else { return Ok(false) };
            self.position = format!("{}\0", stored.key);
            self.take(stored)?;
        }
    }

    /// Reads from `end` back to the position.
    fn backward(&mut self, mut end: Option<String>) -> io::Result<()> {
        let mut range = self.table.range(Unbounded, end.as_deref().map_or(Unbounded, Excluded))?;
        let mut is_in_gap = false;
        while let Ok(Some(stored)) = range.backward() {
            let is_ordered = |row: &StoredRow| end.as_deref().is_none_or(|end| &*row.key < end);
            let Some(stored) = stored.ok().filter(is_ordered) else {
                is_in_gap = true;
                continue;
            };
            if *stored.key < *self.position {
                break;
            }
            let to = end.replace(stored.key.to_string());
            if std::mem::take(&mut is_in_gap) {
                self.extracted.gaps.push(Gap { from: format!("{}\0", stored.key), to });
            }
            self.take(stored)?;
        }
        self.extracted.gaps.push(Gap { from: self.position.clone(), to: end });
        Ok(())
    }

    /// A key after the position at which a row is readable, trying ever larger steps.
    fn readable_key(&self) -> Option<String> {
        let prefixes = (1..=self.position.len()).rev().filter_map(|end| self.position.get(..end));
        let initials = ('\0'..='\x7f').map(String::from).filter(|key| *key > self.position);
        prefixes.filter_map(behind_all).chain(initials).find(|key| {
            let range = self.table.range(Included(key), Unbounded);
            matches!(range.and_then(|mut range| range.forward()), Ok(Some(Ok(_))))
        })
    }

    fn take(&mut self, stored: StoredRow) -> io::Result<()> {
        self.extracted.digest.add(stored.checksum);
        (self.keep)(&stored.key, stored.row)
    }
}
