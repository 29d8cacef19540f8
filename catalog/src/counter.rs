//! Counter rows, where a write is added to the stored value. Writers need not read a counter, so
//! they never conflict.
//!
//! A value is a list of integers, separated by spaces. A missing row or field is zero. Deleting a
//! counter resets it.

use std::sync::Arc;

/// The first byte of a counter's key.
pub const PREFIX: u8 = b'+';

/// Whether writes to this key are added to its value.
pub fn is_counter(key: &str) -> bool {
    key.as_bytes().first() == Some(&PREFIX)
}

fn fields(value: &str) -> impl Iterator<Item = i64> {
    value.split_ascii_whitespace().map(|field| field.parse().unwrap_or(0))
}

/// Parses the first `N` integers of a counter's value. Missing ones are zero.
pub fn parse<const N: usize>(value: &str) -> [i64; N] {
    let mut fields = fields(value);
    std::array::from_fn(|_| fields.next().unwrap_or(0))
}

/// Encodes integers as a counter's value.
pub fn encode(fields: &[i64]) -> Arc<str> {
    fields.iter().map(i64::to_string).collect::<Vec<_>>().join(" ").into()
}

/// Returns a counter's new value: the field-wise sum of the stored and the written value.
pub fn add(stored: Option<&str>, written: &str) -> Arc<str> {
    let mut sums: Vec<i64> = fields(stored.unwrap_or_default()).collect();
    for (index, added) in fields(written).enumerate() {
        match sums.get_mut(index) {
            Some(sum) => *sum = sum.saturating_add(added),
            None => sums.push(added),
        }
    }
    encode(&sums)
}
