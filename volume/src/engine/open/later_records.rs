//! What the valid records after an invalid one tell about it.
//!
//! A power cut can tear only records that were not yet committed. The low bits of a record's stamp say
//! how many of the records before it were uncommitted when it was written. If that number does not
//! reach back to the invalid record, the invalid one was durable, and has been damaged since.

use std::io;

use crate::{
    engine::records::{Scanned, Scanner},
    format::{TOMBSTONE_LEN, had_at_most_uncommitted, may_be_consecutive},
};

/// Whether a later record proves that the invalid one at `offset` was committed, and so durable.
pub(super) fn was_committed(scanner: &mut Scanner<'_>, offset: u64) -> io::Result<bool> {
    let mut found = first_after(scanner, offset)?;
    let mut between = 0;
    while let Some(record) = found {
        if had_at_most_uncommitted(record.ts, between) {
            return Ok(true);
        }
        between += 1;
        let end = record.offset + record.len;
        found = scanner
            .search_from(end)?
            .filter(|it| it.offset > end || may_be_consecutive(record.ts, it.ts));
    }
    Ok(false)
}

/// The first valid record after the invalid one at `offset`. If that one still has its head, its
/// data is not searched, because data may look like records.
pub(super) fn first_after(scanner: &mut Scanner<'_>, offset: u64) -> io::Result<Option<Scanned>> {
    let data_end = scanner.head_at(offset)?.map_or(0, |head| head.tail_start());
    scanner.search_from(offset + data_end.next_multiple_of(8).max(TOMBSTONE_LEN as u64))
}
