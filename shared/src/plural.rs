//! Counts with their nouns, for messages.

use std::fmt::Display;

/// `1 volume` or `2 volumes`. The noun's plural must be regular.
pub fn counted(count: impl Display, noun: &str) -> String {
    let count = count.to_string();
    let ending = if count == "1" { "" } else { "s" };
    format!("{count} {noun}{ending}")
}
