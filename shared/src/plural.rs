//! Counts with their nouns, for messages.

use std::fmt::Display;

/// Formats a count with its noun, such as `1 volume` or `2 volumes`. The noun's plural must be
/// regular.
pub fn counted(count: impl Display, noun: &str) -> String {
    let count = count.to_string();
    let ending = if count == "1" { "" } else { "s" };
    format!("{count} {noun}{ending}")
}

/// Formats a list such as `a, b and 3 more`, with at most `limit` items spelled out.
pub fn listed(items: &[impl Display], limit: usize, separator: &str) -> String {
    let first: Vec<String> = items.iter().take(limit).map(ToString::to_string).collect();
    match items.len() - first.len() {
        0 => first.join(separator),
        more => format!("{} and {more} more", first.join(separator)),
    }
}
