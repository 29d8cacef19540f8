//! Ranges of rows that await lifecycle rules or garbage collection, and the leases on them.
//!
//! The leases only avoid duplicate work. Ranges may overlap, and the next pass covers any that is
//! lost. A holder recognizes its lease by the row's value, because a migration of the catalog
//! changes every revision.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::lease::{LEASE_MS, MAX_REMAINING_MS};
use crate::{
    error::Result,
    metadata::{
        codec::{RowValue, Stored},
        keys,
        store::Store,
        transaction::Writes,
    },
};

/// The number of free small ranges at which no further large range is taken and divided. This
/// bounds the number of lease rows.
const ENOUGH_FREE_RANGES: usize = 32;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Work {
    Lifecycle,
    Garbage,
}

impl Work {
    fn prefix(self) -> String {
        keys::range_leases(match self {
            Self::Lifecycle => "lifecycle",
            Self::Garbage => "garbage",
        })
    }
}

/// A range of rows that awaits background work, and its lease. The serialized names are a stored
/// format.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RangeLease {
    /// The range of row keys, which lies within one table.
    pub keys: Range<String>,
    /// Whether the range's rows were counted, and are too few to divide it further.
    pub is_small: bool,
    /// When the lease ends, in trusted time. It is 0 until a gateway takes the range.
    until_ms: u64,
}

impl RowValue for RangeLease {
    const NEWEST_FORMAT: u32 = 5;
}

impl RangeLease {
    pub fn small(keys: Range<String>) -> Self {
        Self { keys, is_small: true, until_ms: 0 }
    }

    pub fn large(keys: Range<String>) -> Self {
        Self { keys, is_small: false, until_ms: 0 }
    }

    fn is_free(&self, now_ms: u64) -> bool {
        !(1..MAX_REMAINING_MS).contains(&self.until_ms.saturating_sub(now_ms))
    }
}

pub async fn all(store: &Store, work: Work) -> Result<Vec<Stored<RangeLease>>> {
    store.walk(work.prefix()).all().await
}

/// Whether any range of this work is waiting for a gateway to take it.
pub async fn has_free(store: &Store, work: Work) -> Result<bool> {
    let now_ms = store.now().await?.trusted_ms;
    Ok(all(store, work).await?.iter().any(|row| row.value.is_free(now_ms)))
}

/// Returns the parts of `keys` that none of the stored ranges in `rows` covers.
pub fn gaps(keys: Range<String>, rows: &[Stored<RangeLease>]) -> Vec<Range<String>> {
    let mut covered: Vec<_> = rows.iter().map(|row| row.value.keys.clone()).collect();
    covered.sort_by(|one, other| one.start.cmp(&other.start));
    let mut gaps = Vec::new();
    let mut start = keys.start;
    for range in covered {
        gaps.push(start.clone()..range.start.min(keys.end.clone()));
        start = start.max(range.end);
    }
    gaps.push(start..keys.end);
    gaps.retain(|gap| !gap.is_empty());
    gaps
}

/// Stores new ranges, which any gateway may then take.
pub async fn add(store: &Store, work: Work, ranges: &[RangeLease]) -> Result<()> {
    if ranges.is_empty() {
        return Ok(());
    }
    let mut txn = store.begin();
    stage(store, work, ranges, &mut txn.writes)?;
    txn.commit().await.map(drop)
}

/// Leases a free range, if there is one.
///
/// The same commit replaces the range `held` with its `remainder`, unless another gateway has taken it over.
pub async fn take_next(
    store: &Store,
    work: Work,
    held: Option<&Stored<RangeLease>>,
    remainder: &[RangeLease],
) -> Result<Option<Stored<RangeLease>>> {
    let mut txn = store.begin();
    loop {
        let mut rows = all(store, work).await?;
        let now_ms = store.now().await?.trusted_ms;
        let position = held.and_then(|held| {
            rows.iter().position(|row| row.key == held.key && row.value == held.value)
        });
        if let Some(position) = position {
            txn.claim(&rows.swap_remove(position));
            rows.extend(stage(store, work, remainder, &mut txn.writes)?);
        }
        let mut next = choose(rows, now_ms, store.random());
        if let Some(row) = &mut next {
            row.value.until_ms = now_ms + LEASE_MS;
            txn.require(&*row);
            txn.writes.put(row.key.clone(), &row.value)?;
        }
        if txn.writes.is_empty() || txn.commit().await? {
            return Ok(next);
        }
    }
}

/// Adds rows for new ranges to `writes`, and returns them with revision 0, which stands for an
/// absent row.
fn stage(
    store: &Store,
    work: Work,
    ranges: &[RangeLease],
    writes: &mut Writes,
) -> Result<Vec<Stored<RangeLease>>> {
    let mut rows = Vec::new();
    for range in ranges {
        let key = format!("{}{:016x}", work.prefix(), store.random());
        writes.put(key.clone(), range)?;
        rows.push(Stored { key, revision: 0, value: range.clone() });
    }
    Ok(rows)
}

/// Chooses a free range at random, so that gateways rarely want the same one, and none is passed
/// over for long.
fn choose(
    mut rows: Vec<Stored<RangeLease>>,
    now_ms: u64,
    random: u64,
) -> Option<Stored<RangeLease>> {
    rows.retain(|row| row.value.is_free(now_ms));
    if rows.iter().filter(|row| row.value.is_small).count() >= ENOUGH_FREE_RANGES {
        rows.retain(|row| row.value.is_small);
    }
    let position = (random as usize).checked_rem(rows.len())?;
    Some(rows.swap_remove(position))
}
