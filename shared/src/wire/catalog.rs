//! Reads and writes of the catalog, the key-value store that holds S3 metadata.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// A catalog row's value and revision, as they were read.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Row {
    /// A number that changes with every write of the row. In a commit's condition, 0 means that the
    /// row is absent.
    pub revision: u64,
    pub value: Arc<str>,
}

/// An atomic, conditional write of several rows.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Commit {
    /// Preconditions: the revision that each of these rows must still have.
    pub expect: Vec<(String, u64)>,
    /// Preconditions: key ranges that must be empty. The end of a range is exclusive.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub expect_none: Vec<(String, String)>,
    /// The new value of each row. `None` deletes it.
    pub rows: Vec<(String, Option<Arc<str>>)>,
}

/// Shows only the lengths of values: rows hold secret keys, and Raft logs its entries at the debug level.
impl std::fmt::Debug for Commit {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let lengths = self.rows.iter().map(|(key, value)| (key, value.as_deref().map(str::len)));
        f.debug_struct("Commit")
            .field("expect", &self.expect)
            .field("expect_none", &self.expect_none)
            .field("rows", &lengths.collect::<Vec<_>>())
            .finish()
    }
}

/// A range scan in key order.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Scan {
    /// The first key, inclusive.
    pub from: String,
    /// The end key, exclusive.
    pub to: String,
    /// The maximum number of items to return.
    pub limit: usize,
    /// How to group keys into common prefixes; `None` returns every row.
    pub fold: Option<Fold>,
    /// Whether to return only the first line of each value.
    #[serde(default)]
    pub only_heads: bool,
}

/// A rule that rolls keys up into common prefixes, like the delimiter of an S3 listing. The search
/// for the delimiter stops at a NUL.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Fold {
    /// The byte offset in the key at which the search for the delimiter starts.
    pub behind: usize,
    pub delimiter: String,
}

/// One page of a scan's results.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Page {
    /// The rows and common prefixes, in key order.
    pub items: Vec<Item>,
    /// The key at which to continue; `None` on the last page.
    pub next: Option<String>,
    /// The master's clock, in Unix milliseconds.
    #[serde(default)]
    pub now_ms: u64,
}

/// A row, or a common prefix that stands for several rows.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Item {
    Row(Arc<str>, Row),
    /// A common prefix, including the delimiter.
    Prefix(String),
}

impl Fold {
    /// The common prefix that `key` rolls up into, if any.
    pub fn prefix_of<'a>(&self, key: &'a str) -> Option<&'a str> {
        let name = key.get(self.behind..)?.split('\0').next()?;
        let found = name.find(&self.delimiter)?;
        key.get(..self.behind + found + self.delimiter.len())
    }
}

/// The exclusive upper bound of the strings that start with `prefix`; `None` if there is none.
pub fn behind_all(prefix: &str) -> Option<String> {
    let mut text = prefix.to_owned();
    while let Some(last) = text.pop() {
        // Skip the surrogates, which are not valid characters.
        let next = match last {
            '\u{d7ff}' => Some('\u{e000}'),
            _ => char::from_u32(u32::from(last) + 1),
        };
        if let Some(next) = next {
            text.push(next);
            return Some(text);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_logged_commit_has_its_keys_but_not_its_values() {
        let rows = vec![("akey".to_owned(), Some("hidden".into()))];
        let text = format!("{:?}", Commit { rows, ..Commit::default() });
        assert!(text.contains("akey") && !text.contains("hidden"), "{text}");
    }

    proptest! {
        #[test]
        fn behind_all_is_the_least_upper_bound_of_a_prefix(
            prefix in "[\u{0}a\u{d7ff}\u{10ffff}]{1,4}",
            other in "[\u{0}\u{1}ab\u{d7ff}\u{e000}\u{10ffff}]{0,6}",
        ) {
            let is_before = behind_all(&prefix).is_none_or(|behind| other < behind);
            prop_assert_eq!(is_before, other < prefix || other.starts_with(&prefix));
        }
    }
}
