//! The representation of catalog rows in the table.
//!
//! A counter is stored as up to [`SHARDS`] rows, so that gateways that add to it do not conflict. A shard's
//! key is the counter's, NUL and its number. The counter's value and revision are the sums of its shards'.

use std::sync::Arc;

use dulse_catalog::{PRIVATE_DETAIL, Problem, Row, checksum::row_checksum, counter};
use dulse_shared::wire::Code;

use super::failure::Failure;

/// The maximum number of shards per counter. This is part of the stored format, because reading a
/// counter fetches every shard.
pub(super) const SHARDS: u8 = 64;

pub(super) fn shard_key(key: &str, shard: u8) -> String {
    format!("{key}\0{shard:x}")
}

/// Returns the table keys that hold a catalog row: every shard's key for a counter, and otherwise
/// the key itself.
pub(super) fn stored_keys(key: &str) -> Vec<String> {
    if counter::is_counter(key) {
        (0..SHARDS).map(|shard| shard_key(key, shard)).collect()
    } else {
        vec![key.to_owned()]
    }
}

/// Returns the catalog key that a table row belongs to. For a counter's shard, that is the
/// counter's key.
pub(super) fn owner_key(stored: &str) -> &str {
    if counter::is_counter(stored) {
        stored.split_once('\0').map_or(stored, |(key, _)| key)
    } else {
        stored
    }
}

/// Converts a range bound on catalog keys to the equivalent bound on table keys. This relies on no
/// counter's key containing NUL.
pub(super) fn stored_bound(bound: &str) -> String {
    match owner_key(bound) {
        counter if counter.len() < bound.len() => format!("{counter}\u{1}"),
        _ => bound.to_owned(),
    }
}

/// Whether a range of keys can contain a counter.
pub(super) fn may_have_counters(from: &str, to: &str) -> bool {
    from.as_bytes().first() <= Some(&counter::PREFIX)
        && to.as_bytes().first() >= Some(&counter::PREFIX)
}

/// Adds a shard to a counter's running sum.
pub(super) fn add_shard(sum: Row, shard: Row) -> Row {
    Row {
        revision: sum.revision.wrapping_add(shard.revision).max(1),
        value: counter::add(Some(&sum.value), &shard.value),
    }
}

/// Builds the catalog row for `key` from the table rows that `stored` looks up, summing the shards
/// of a counter.
pub(super) fn assemble(key: &str, stored: impl Fn(&str) -> Option<Row>) -> Option<Row> {
    if counter::is_counter(key) {
        stored_keys(key).iter().filter_map(|key| stored(key)).reduce(add_shard)
    } else {
        stored(key)
    }
}

/// Returns a new revision, which is positive as an `int8`. It is random because a sequence would be
/// a hot row.
pub(super) fn new_revision() -> u64 {
    rand::random_range(1..=i64::MAX.cast_unsigned())
}

pub(super) fn checksum(key: &str, revision: u64, value: &str) -> i64 {
    row_checksum(key.as_bytes(), revision, value.as_bytes()).into()
}

/// Decodes a result row (key, revision, checksum, value) and verifies its checksum. `only_head`
/// keeps only the value's first line.
pub(super) fn decode(
    row: &tokio_postgres::Row,
    only_head: bool,
) -> Result<(Arc<str>, Row), Failure> {
    let key: &[u8] = row.try_get(0)?;
    let value: &[u8] = row.try_get(3)?;
    let revision: i64 = row.try_get(1)?;
    let stored: i64 = row.try_get(2)?;
    let revision = revision.cast_unsigned();
    match (str::from_utf8(key), str::from_utf8(value)) {
        (Ok(key), Ok(value)) if checksum(key, revision, value) == stored => {
            let head = value.split_once('\n').filter(|_| only_head).map(|(head, _)| head);
            Ok((key.into(), Row { revision, value: head.unwrap_or(value).into() }))
        }
        _ => Err(Failure::Final(corrupt(key))),
    }
}

fn corrupt(key: &[u8]) -> Problem {
    let hex = hex_simd::encode_to_string(key, hex_simd::AsciiCase::Lower);
    let message = format!(
        "a row of the S3 catalog is corrupt{PRIVATE_DETAIL}checksum mismatch; restore the database, or run \
         `DELETE FROM dulse_rows WHERE key = '\\x{hex}'`, and then `dulse s3 rebuild`"
    );
    Problem::new(Code::Corrupt, message)
}
