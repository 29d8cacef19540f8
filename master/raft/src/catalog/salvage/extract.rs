//! Reads every reachable row that verifies from a damaged table, and notes where rows may be lost.
//!
//! An invalid page ends an iteration. The walk resumes at the next key that begins a leaf page in the
//! raw file. Such keys are only hints: rows are read through the tree, so no freed page contributes one.

use std::{
    collections::BTreeSet,
    fs::File,
    io,
    ops::Bound::{Excluded, Included, Unbounded},
    os::unix::fs::FileExt,
    path::Path,
};

use dulse_catalog::checksum::Digest;
use dulse_shared::wire::Row;

use crate::catalog::{file::Table, page_checksums::PAGE_BYTES};

/// The first byte of a leaf page in redb's file format.
const LEAF: u8 = 1;

/// A key range in which rows may be lost, from `from` up to but excluding `to`. The range has no
/// end if `to` is `None`.
pub(super) struct Gap {
    pub(super) from: String,
    pub(super) to: Option<String>,
}

#[derive(Default)]
pub(super) struct Extracted {
    pub(super) digest: Digest,
    pub(super) gaps: Vec<Gap>,
}

/// Calls `keep` for each row that verifies, in key order. `path` is the table's file.
pub(super) fn extract(
    table: &Table,
    path: &Path,
    mut keep: impl FnMut(&str, Row) -> io::Result<()>,
) -> io::Result<Extracted> {
    let hints = leaf_keys(path)?;
    let mut extracted = Extracted::default();
    // The key after the last kept row, and the last hint that was tried.
    let mut position = String::new();
    let mut tried = "";
    let mut is_in_gap = false;
    let mut range = table.range(Unbounded, Unbounded)?;
    while let Some(step) = range.forward().transpose() {
        match step {
            Ok(Ok(stored)) if *stored.key >= *position => {
                let from = std::mem::replace(&mut position, format!("{}\0", stored.key));
                if std::mem::take(&mut is_in_gap) {
                    extracted.gaps.push(Gap { from, to: Some(stored.key.to_string()) });
                }
                extracted.digest.add(stored.checksum);
                keep(&stored.key, stored.row)?;
            }
            Ok(_) => is_in_gap = true,
            Err(_) => {
                is_in_gap = true;
                let later = (Excluded(tried.max(&position)), Unbounded);
                let Some(hint) = hints.range::<str, _>(later).next() else { break };
                (tried, range) = (hint, table.range(Included(hint), Unbounded)?);
            }
        }
    }
    extracted.gaps.extend(is_in_gap.then_some(Gap { from: position, to: None }));
    Ok(extracted)
}

/// The first key of every readable page that looks like a leaf.
fn leaf_keys(path: &Path) -> io::Result<BTreeSet<String>> {
    let file = match File::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(BTreeSet::new()),
        file => file?,
    };
    let mut page = [0; PAGE_BYTES];
    let keys = (0..file.metadata()?.len()).step_by(PAGE_BYTES).filter_map(|offset| {
        file.read_exact_at(&mut page, offset).ok()?;
        first_key(&page).map(str::to_owned)
    });
    Ok(keys.collect())
}

/// Parses the first key of a redb leaf page, or returns `None` if the page is not a leaf. A leaf
/// has its type (2 bytes), its row count (2), the end offset of each key and value (4 each), and
/// then the keys.
fn first_key(page: &[u8]) -> Option<&str> {
    let [LEAF, _, low, high, ends @ ..] = page else { return None };
    let start = 4 + 8 * usize::from(u16::from_le_bytes([*low, *high]));
    let end = u32::from_le_bytes(*ends.first_chunk()?) as usize;
    str::from_utf8(page.get(start..end)?).ok()
}
