//! Reads one page of a volume's change feed, which first lists the live needles and then follows
//! the log.
//!
//! The log continues from where the listing began, so it repeats whatever changed meanwhile. No
//! record but a draft is ever skipped without an error.

use std::sync::Arc;

use dulse_shared::{
    id::{ClusterId, Fid, NeedleKey},
    wire::{Code, Problem},
};
use serde::Serialize;

use super::cursor::Cursor;
use crate::{
    engine::{
        log::{LogGap, LogPage, follow},
        volume::{Located, Volume},
    },
    format::RowSize,
    io::{
        blocking::on_blocking_pool,
        reader::{ReadContext, ReadError, read_frame},
    },
    replica::Reads,
};

/// The maximum number of changes in a page. Each takes two small reads, so a page from a cold hard
/// disk takes a few seconds.
const PAGE_CHANGES: usize = 250;

#[derive(Serialize)]
pub(super) struct Page {
    changes: Vec<Change>,
    cursor: String,
    /// Whether more acknowledged changes may follow this page.
    more: bool,
}

#[derive(Serialize)]
struct Change {
    fid: Fid,
    op: &'static str,
    time_ms: u64,
    #[serde(skip)]
    is_draft: bool,
}

pub(super) enum FeedError {
    /// The consumer has missed changes, for this reason, and must start again without a cursor.
    Missed(&'static str),
    Failed(Problem),
}

/// Reads the page of the change feed that follows `cursor`, or the first page. `reads` says what
/// this replica may currently serve.
pub(super) async fn read(
    cluster: ClusterId,
    volume: &Arc<Volume>,
    reads: Reads,
    cursor: Option<Cursor>,
) -> Result<Page, FeedError> {
    if cursor.is_some_and(|cursor| cursor.cluster != cluster) {
        return Err(FeedError::Missed("diverged"));
    }
    let mut listing = cursor.map_or(NeedleKey::new(1), |cursor| cursor.listing);
    let limit = if listing.is_some() { 0 } else { PAGE_CHANGES as u64 };
    let followed = volume.clone();
    let position = cursor.map(|cursor| cursor.position);
    let log = match on_blocking_pool(move || follow(&followed, position, limit)).await {
        Ok(Ok(log)) => log,
        Ok(Err(LogGap::Compacted)) => return Err(FeedError::Missed("compacted")),
        Ok(Err(LogGap::Diverged)) => return Err(FeedError::Missed("diverged")),
        Err(error) => return Err(unavailable(volume, &error)),
    };
    let mut time_ms = check_previous(volume, &log, cursor).await?;
    let mut changes = Vec::new();
    // A replica that lags behind the start of the listing would leave needles out.
    if listing.is_some() && log.end.next <= log.committed {
        (changes, listing) = list(volume, listing).await?;
    }
    for (row, located) in &log.records {
        let change = describe(volume, row.key, located).await.map_err(|error| match error {
            // A corrupt record that is garbage is never repaired, but a new listing skips it.
            ReadError::Corrupt { .. } => FeedError::Missed("corrupt"),
            error => unavailable(volume, &error),
        })?;
        time_ms = change.time_ms;
        changes.push(change);
    }
    changes.retain(|change| !change.is_draft);
    let may_lag = reads != Reads::Committed && log.has_uncommitted;
    let more = listing.is_some() || log.end.next < log.committed || may_lag;
    let cursor = Cursor { cluster, volume: volume.id(), position: log.end, time_ms, listing };
    Ok(Page { changes, cursor: cursor.to_string(), more })
}

/// Fails if the record before the cursor has since been replaced by a newer one, which means that
/// the log has diverged. Returns the timestamp for the next cursor.
async fn check_previous(
    volume: &Arc<Volume>,
    log: &LogPage,
    cursor: Option<Cursor>,
) -> Result<u64, FeedError> {
    let bound_ms = cursor.map_or_else(|| volume.clock().wall_ns() / 1_000_000, |it| it.time_ms);
    let Some((row, located)) = &log.previous else { return Ok(bound_ms) };
    match describe(volume, row.key, located).await {
        Ok(previous) if cursor.is_some() && previous.time_ms > bound_ms => {
            Err(FeedError::Missed("diverged"))
        }
        Ok(previous) => Ok(previous.time_ms),
        Err(ReadError::Corrupt { .. }) => Ok(bound_ms),
        Err(error) => Err(unavailable(volume, &error)),
    }
}

/// Lists one page of live needles from the key `first` onward. Also returns the key at which to
/// continue.
async fn list(
    volume: &Arc<Volume>,
    first: Option<NeedleKey>,
) -> Result<(Vec<Change>, Option<NeedleKey>), FeedError> {
    let (live, next) = volume.published().needles_from(first);
    let mut changes = Vec::new();
    for &(key, _) in live.iter().take(PAGE_CHANGES) {
        let Some(located) = volume.locate(key) else { continue };
        changes.push(describe(volume, key, &located).await.map_err(|error| match error {
            ReadError::Corrupt { .. } => {
                let message =
                    format!("{error}; unless a replica repairs it, delete the fid that `dulse volume scrub` names");
                FeedError::Failed(Problem::new(Code::Corrupt, message))
            }
            error => unavailable(volume, &error),
        })?);
    }
    Ok((changes, live.get(PAGE_CHANGES).map(|(key, _)| *key).or(next)))
}

async fn describe(
    volume: &Arc<Volume>,
    key: NeedleKey,
    located: &Located,
) -> Result<Change, ReadError> {
    let (head, tail) = read_frame(ReadContext { volume: &**volume, key }, located).await?;
    Ok(Change {
        fid: Fid { volume: volume.id(), key, cookie: head.header().cookie },
        op: if located.size == RowSize::Tombstone { "delete" } else { "put" },
        time_ms: tail.ts.0 / 1_000_000,
        is_draft: tail.meta.is_draft(),
    })
}

fn unavailable(volume: &Volume, cause: &dyn std::fmt::Display) -> FeedError {
    let message = format!("cannot read the changes of volume {}: {cause}", volume.id());
    FeedError::Failed(Problem::new(Code::VolumeUnavailable, message))
}
