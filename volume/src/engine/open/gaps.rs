//! A *gap* is a run of destroyed records that have no index rows, with intact records after it.
//!
//! A gap may hide deletes and overwrites, so the log is followed past it only at an operator's
//! request.

use std::io;

use dulse_shared::id::Ts;

use super::{
    later_records::first_after,
    walk::{IndexRows, Subject, Walked, walk},
};
use crate::{
    engine::records::{Scanned, Scanner},
    format::{IndexRow, Offset, RowSize, record_len},
};

/// The most that one index row covers of a gap. A body must be shorter than 2 GiB.
const MAX_ROW_BYTES: u64 = 1 << 30;

/// Like [`walk`], but continues after each gap in dulse's own records. A gap gets the rows of an
/// overwritten version of the needle that follows it.
pub(super) fn walk_past_gaps(
    subject: &Subject<'_>,
    mut walked: Walked,
    mut from: u64,
    index_rows: IndexRows,
    visit: &mut dyn FnMut(&IndexRow) -> io::Result<()>,
) -> io::Result<Walked> {
    let version = subject.superblock.version;
    let log_from = subject.facts.map_or(u64::MAX, |facts| facts.log.offset);
    // A checkpoint's stamp may be that of a record after it.
    let checkpoint_ts = walked.last_ts;
    loop {
        walked = walk(subject, walked, from, index_rows, visit)?;
        if walked.has_lost_its_end || walked.end < subject.own_from() {
            return Ok(walked);
        }
        let last_ts = if walked.last_ts > checkpoint_ts { walked.last_ts } else { Ts::default() };
        let Some(next) = end_of_gap(subject, walked.end, last_ts)? else { return Ok(walked) };
        tracing::warn!(
            "giving up the destroyed records from offset {} to {}",
            walked.end,
            next.offset
        );
        while walked.end < next.offset {
            let left = next.offset - walked.end;
            let len = if left < 2 * MAX_ROW_BYTES { left } else { MAX_ROW_BYTES };
            let size = u32::try_from(len - record_len(0, version)).map_err(io::Error::other)?;
            let offset = Offset::from_bytes(walked.end).unwrap_or_default();
            let row = IndexRow { key: next.key, offset, size: RowSize::Live(size) };
            walked.log_records += u64::from(walked.end >= log_from);
            walked.enter(&row, version);
            visit(&row)?;
            walked.end += len;
        }
        from = next.offset;
    }
}

/// The record with which the log continues after the invalid one at `offset`. Stamps increase, so a
/// record up to `last_ts` is part of a needle's data.
fn end_of_gap(subject: &Subject<'_>, offset: u64, last_ts: Ts) -> io::Result<Option<Scanned>> {
    let Subject { dat, dat_len, superblock, .. } = *subject;
    let mut scanner = Scanner::new(dat, superblock.version, subject.own_from(), offset, dat_len);
    let mut found = first_after(&mut scanner, offset)?;
    while let Some(record) = found.filter(|record| record.ts <= last_ts) {
        found = scanner.search_from(record.offset + record.len)?;
    }
    Ok(found)
}
