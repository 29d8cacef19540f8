//! The low bits of a record's stamp, which count the uncommitted records before it.
//!
//! A power cut can tear only uncommitted records, so this tells a torn write from later damage.

use dulse_shared::id::Ts;

/// The bits of the count, and its value for "this many or more". They delay a stamp by at most a
/// microsecond.
const COUNT_MASK: u64 = 0x3ff;

/// The first stamp from `earliest` on for a record that follows `uncommitted` such records.
pub(crate) fn stamp_after(earliest: Ts, uncommitted: u64) -> Ts {
    let count = uncommitted.min(COUNT_MASK);
    Ts(earliest.0.saturating_add(count.wrapping_sub(earliest.0) & COUNT_MASK))
}

/// Whether at most `count` records were uncommitted when the record with `stamp` was written.
pub(crate) fn had_at_most_uncommitted(stamp: Ts, count: u64) -> bool {
    let uncommitted = stamp.0 & COUNT_MASK;
    uncommitted < COUNT_MASK && uncommitted <= count
}

/// Whether the low bits of two adjacent records' stamps can both be counts of uncommitted records. That
/// count grows by at most one from a record to the next. Releases up to 0.4.0 left the clock's bits
/// there, which can grow by more.
pub(crate) fn may_be_consecutive(stamp: Ts, next: Ts) -> bool {
    next.0 & COUNT_MASK <= (stamp.0 & COUNT_MASK).saturating_add(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stamp_is_hardly_delayed_and_never_understates_its_count() {
        for (earliest, count) in [(5, 0), (1024, 0), (2047, 1), (7, 1022), (9, 1023), (9, 5000)] {
            let stamp = stamp_after(Ts(earliest), count);
            assert!(stamp.0.checked_sub(earliest).is_some_and(|delay| delay < 1024));
            assert_eq!(had_at_most_uncommitted(stamp, count), count < 1023);
            assert!(count.checked_sub(1).is_none_or(|less| !had_at_most_uncommitted(stamp, less)));
        }
    }
}
