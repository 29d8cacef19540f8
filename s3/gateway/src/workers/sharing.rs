//! Shares the work of lifecycle rules and garbage collection among all gateways.
//!
//! The holder of the GC lease begins each pass. What it does not finish in one time slice is stored
//! as key ranges in the catalog, which any gateway can lease. So a short pass writes no lease, and
//! a long one survives the gateways that work on it.

use std::ops::Range;

use dulse_s3_store::{
    audit::{self, Source},
    data::storage::Storage,
    error::Result,
    metadata::{
        background::range_leases::{self, RangeLease, Work},
        keys,
        store::Store,
        walk::Walk,
    },
};

use super::{collector::Collector, lifecycle, time_slice::TimeSlice};

/// The number of rows in a small range. Deleting that many takes over ten times as long as the
/// commit that leases them.
const SMALL_RANGE_ROWS: usize = 800;
const RANGES_PER_DIVISION: usize = 32;
/// The limit on the total size of the keys at which a range is divided. Each is stored twice, JSON
/// can make it six times as long, and a commit is limited to 128 KiB.
const MAX_BOUNDARY_BYTES: usize = 5_000;

/// One gateway's share of one kind of background work: lifecycle rules or garbage collection.
pub(crate) struct SharedWork<'a> {
    pub(crate) work: Work,
    pub(crate) storage: &'a Storage,
    pub(crate) collector: &'a Collector,
}

impl SharedWork<'_> {
    /// Begins a pass over all rows, except for the ranges that earlier passes have left unfinished.
    /// After an error that [`Self::is_interruption`] accepts, the caller must begin it again.
    pub(crate) async fn begin_pass(&self) -> Result<()> {
        let store = &self.storage.store;
        let tables = match self.work {
            Work::Lifecycle => lifecycle::ranges(),
            Work::Garbage => self.collector.due_ranges(store).await?,
        };
        let unfinished = range_leases::all(store, self.work).await?;
        let mut result = Ok(());
        for table in tables {
            for gap in range_leases::gaps(table, &unfinished) {
                let (remainder, outcome) = self.run_slice(&RangeLease::large(gap)).await;
                if self.is_interruption(&outcome) {
                    return outcome;
                }
                range_leases::add(store, self.work, &remainder).await?;
                result = result.and(outcome);
            }
        }
        result
    }

    /// Leases and processes ranges until none is free. Rows that fail are left to the next pass.
    /// A range that an outage interrupts stays stored, and is taken again when its lease ends.
    pub(crate) async fn drain(&self) -> Result<()> {
        let store = &self.storage.store;
        let mut result = Ok(());
        let mut next = range_leases::take_next(store, self.work, None, &[]).await?;
        while let Some(held) = next {
            let (remainder, outcome) = self.run_slice(&held.value).await;
            if self.is_interruption(&outcome) {
                return outcome;
            }
            result = result.and(outcome);
            next = range_leases::take_next(store, self.work, Some(&held), &remainder).await?;
        }
        result
    }

    /// Whether an outage of the catalog has kept lifecycle rules from rows that would otherwise wait
    /// for the next pass. Garbage collection needs no such care, because it has a pass at every tick.
    pub(crate) fn is_interruption(&self, outcome: &Result<()>) -> bool {
        self.work == Work::Lifecycle && outcome.as_ref().is_err_and(lifecycle::is_outage)
    }

    /// Works on a range for one time slice. Returns the remainder of the range together with the
    /// result, even if some rows failed.
    async fn run_slice(&self, range: &RangeLease) -> (Vec<RangeLease>, Result<()>) {
        let store = &self.storage.store;
        let slice = TimeSlice::begin(store, !range.is_small && !store.is_only_gateway());
        let result = match self.work {
            Work::Lifecycle => {
                let expiry = lifecycle::expire_range(store, &range.keys, &slice);
                audit::attributed(Source::Lifecycle, expiry).await
            }
            Work::Garbage => self.collector.collect_range(self.storage, &range.keys, &slice).await,
        };
        let Some(start) = slice.stopped_at().filter(|start| *start < range.keys.end) else {
            return (Vec::new(), result);
        };
        let remainder = start..range.keys.end.clone();
        if range.is_small {
            return (vec![RangeLease::small(remainder)], result);
        }
        if !slice.should_divide() {
            return (vec![RangeLease::large(remainder)], result);
        }
        match divide(store, remainder.clone()).await {
            Ok(ranges) => (ranges, result),
            Err(error) => (vec![RangeLease::large(remainder)], Err(error)),
        }
    }
}

/// Splits small ranges off the front of `remainder`. A large range follows them if rows may remain.
async fn divide(store: &Store, mut remainder: Range<String>) -> Result<Vec<RangeLease>> {
    let mut ranges = Vec::new();
    let mut boundary_bytes = 0;
    while ranges.len() < RANGES_PER_DIVISION && boundary_bytes < MAX_BOUNDARY_BYTES {
        let Some(end) = end_of_small_range(store, &remainder).await? else { return Ok(ranges) };
        boundary_bytes += end.len();
        let start = std::mem::replace(&mut remainder.start, end.clone());
        ranges.push(RangeLease::small(start..end));
    }
    ranges.push(RangeLease::large(remainder));
    Ok(ranges)
}

/// The key at which a small range at the start of `range` ends. `None` if `range` has no rows.
async fn end_of_small_range(store: &Store, range: &Range<String>) -> Result<Option<String>> {
    let mut walk =
        Walk::over(store.catalog(), range.clone()).heads_only().page_size(SMALL_RANGE_ROWS);
    let mut last = None;
    for _ in 0..SMALL_RANGE_ROWS {
        let Some((key, _)) = walk.next_row().await? else { break };
        last = Some(key);
    }
    Ok(last.map(|key| keys::boundary_after(&key).min(range.end.clone())))
}
