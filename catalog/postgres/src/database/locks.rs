//! Decides which advisory locks a batch takes. This is part of the stored format, because all
//! gateways must agree on it.

use std::collections::BTreeMap;

use dulse_catalog::checksum::row_checksum;

use super::{
    batch::{Columns, Reads},
    protocol::Protocol,
};

/// The maximum number of advisory locks that one batch takes. A gateway has one batch in flight, so
/// the server's default lock table of 6,400 entries is enough for 25 gateways.
const MAX_KEY_LOCKS: usize = 256;

/// Returns the ids of a batch's advisory locks, each with whether it is exclusive, sorted to rule
/// out deadlocks. `None` means that the batch must lock the whole table: it needs too many locks,
/// or none covers one of its ranges.
pub(super) fn key_locks(
    protocol: Protocol,
    reads: &Reads,
    columns: &Columns<'_>,
) -> Option<BTreeMap<i32, bool>> {
    let mut locks = BTreeMap::new();
    for (from, to) in &reads.ranges {
        let prefix = common_prefix(protocol, from.as_bytes())?;
        if to.as_bytes() > &[prefix, b"\x01"].concat()[..] {
            return None;
        }
        locks.insert(lock_id(prefix), false);
    }
    let read = reads.keys.iter().map(|key| (key.as_bytes(), false));
    let written = columns.keys.iter().chain(&columns.deleted_keys).map(|key| (*key, true));
    for (key, is_written) in read.chain(written) {
        locks.insert(lock_id(common_prefix(protocol, key).unwrap_or(key)), is_written);
    }
    (locks.len() <= MAX_KEY_LOCKS).then_some(locks)
}

/// Returns the part of a key before its second NUL, if the protocol locks by prefix. All versions
/// of an object share that prefix, and so share a lock.
fn common_prefix(protocol: Protocol, key: &[u8]) -> Option<&[u8]> {
    let (end, _) = key.iter().enumerate().filter(|(_, byte)| **byte == 0).nth(1)?;
    key.get(..end).filter(|_| protocol == Protocol::PrefixLocking)
}

/// Hashes a key to the id of its advisory lock. A collision only makes two commits wait for each
/// other.
fn lock_id(key: &[u8]) -> i32 {
    row_checksum(key, 0, &[]).cast_signed()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gap(protocol: Protocol, from: &str, to: &str) -> Option<BTreeMap<i32, bool>> {
        let reads = Reads { ranges: vec![(from.to_owned(), to.to_owned())], ..Reads::default() };
        key_locks(protocol, &reads, &Columns::default())
    }

    #[test]
    fn only_a_gap_among_the_versions_of_one_key_shares_the_lock_of_their_writers() {
        let protocol = Protocol::PrefixLocking;
        let id = lock_id(b"vb\0k");
        let version = Columns { keys: vec![b"vb\0k\0ff"], ..Columns::default() };
        assert_eq!(key_locks(protocol, &Reads::default(), &version), Some([(id, true)].into()));
        for (from, to) in [("vb\0k\0", "vb\0k\u{1}"), ("vb\0k\0a\0", "vb\0k\0f")] {
            assert_eq!(gap(protocol, from, to), Some([(id, false)].into()));
            assert_eq!(gap(Protocol::Locking, from, to), None);
        }
        for (from, to) in
            [("vb\0", "vb\0k\0f"), ("vb\0k\0", "vb\0k\u{1}\0"), ("vb\0k\0", "vb\u{1}")]
        {
            assert_eq!(gap(protocol, from, to), None);
        }
    }
}
