//! Follows a volume's log from a position that a consumer keeps. Only committed records are returned.
//!
//! A position is valid on every replica, and holds back no compaction: one that is overtaken gets a [`LogGap`].

use std::io;

use dulse_shared::id::LogIndex;

use super::{index_file::load_rows, volume_log::Log};
use crate::{
    engine::volume::{Located, Volume},
    format::IndexRow,
};

/// A position between two records of a volume's log, valid on every replica.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct LogPosition {
    /// The index of the next record.
    pub(crate) next: LogIndex,
    /// Identifies the log's history up to this position: the epoch of the preceding record. At the
    /// start of a log it is the file offset instead, because a restored volume begins a new log
    /// after its needles.
    pub(crate) history: u64,
}

/// Why the log does not continue from a position.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LogGap {
    /// A vacuum or erasure coding has removed the next record.
    Compacted,
    /// The position belongs to another history, as after a restore.
    Diverged,
}

/// The committed records after a position.
pub(crate) struct LogPage {
    /// The record before the requested position, if this replica has it. A directory that was
    /// rolled back repeats its epochs, so only this record tells its histories apart.
    pub(crate) previous: Option<(IndexRow, Located)>,
    pub(crate) records: Vec<(IndexRow, Located)>,
    /// The position after the last record of this page.
    pub(crate) end: LogPosition,
    /// The index after the last record that readers of this replica see.
    pub(crate) committed: LogIndex,
    /// Whether this replica has further records that it does not yet know to be committed.
    pub(crate) has_uncommitted: bool,
}

/// Reads at most `limit` committed records from `position` on. Without a position, returns an empty
/// page at the log's end. Blocks on the disk.
pub(crate) fn follow(
    volume: &Volume,
    position: Option<LogPosition>,
    limit: u64,
) -> io::Result<Result<LogPage, LogGap>> {
    let log = volume.try_lock_log()?;
    let extent = log.replica.log();
    let committed = log.indexed;
    let from = position.unwrap_or_else(|| position_at(&log, committed));
    // At the start of a log, a compaction changes the history too.
    let is_same_history = from.next <= extent.end && from == position_at(&log, from.next);
    if from.next < extent.begin && (is_same_history || from.next == LogIndex::default()) {
        return Ok(Err(LogGap::Compacted));
    }
    if !is_same_history {
        return Ok(Err(LogGap::Diverged));
    }
    let count = committed.0.saturating_sub(from.next.0).min(limit);
    let previous = if extent.begin < from.next && from.next <= committed {
        locate(volume, &log, LogIndex(from.next.0 - 1), 1)?.pop()
    } else {
        None
    };
    Ok(Ok(LogPage {
        previous,
        records: if count == 0 { Vec::new() } else { locate(volume, &log, from.next, count)? },
        end: position_at(&log, from.next.after(count)),
        committed,
        has_uncommitted: committed < extent.end,
    }))
}

fn position_at(log: &Log, next: LogIndex) -> LogPosition {
    let epoch = log.replica.log().history.epoch_before(next);
    LogPosition { next, history: epoch.map_or(log.start.offset, |epoch| epoch.0) }
}

/// Looks up `count` committed records from log index `first` on. This relies on the index file
/// ending with one row for each committed record, in log order.
fn locate(
    volume: &Volume,
    log: &Log,
    first: LogIndex,
    count: u64,
) -> io::Result<Vec<(IndexRow, Located)>> {
    let incomplete = || io::Error::other("the index file is incomplete: restart the volume server");
    let row_bytes = volume.width.row_len() as u64;
    let start = log.idx.len().checked_sub((log.indexed.0 - first.0) * row_bytes);
    let start = start.filter(|_| !log.idx_is_broken).ok_or_else(incomplete)?;
    let idx = log.idx.open_to_read(volume)?;
    let mut rows = Vec::new();
    load_rows(&*idx, volume.width, start..start + count * row_bytes, |row| rows.push(row))?;
    if rows.len() as u64 != count {
        return Err(incomplete());
    }
    let published = volume.published();
    Ok(rows.into_iter().map(|row| (row, published.record_at(row.offset, row.size))).collect())
}
