//! Finds the items that are filed under any prefix of a string, so that a decision need not visit
//! every resource of a policy.

use std::{collections::BTreeMap, iter::successors};

use super::work::Work;

/// An index from prefixes to items, stored as a list that is sorted by prefix.
#[derive(Debug)]
pub(super) struct PrefixIndex<T>(Vec<Entry<T>>);

#[derive(Debug)]
struct Entry<T> {
    prefix: String,
    /// The position of the entry with the longest proper prefix of this entry's prefix.
    parent: Option<usize>,
    items: Vec<T>,
}

impl<T> PrefixIndex<T> {
    pub(super) fn new(items_by_prefix: BTreeMap<&str, Vec<T>>) -> Self {
        let mut index = Self(Vec::new());
        for (prefix, items) in items_by_prefix {
            let begins_it = |at: &usize| prefix.starts_with(&index.0[*at].prefix);
            let parent = index.ancestry(index.0.len().checked_sub(1)).find(begins_it);
            index.0.push(Entry { prefix: prefix.to_owned(), parent, items });
        }
        index
    }

    /// Returns the items of every entry that is a prefix of `text`. Any string that sorts between
    /// `text` and one of its prefixes has that prefix too, so all such entries are ancestors of the
    /// last entry that does not sort after `text`.
    pub(super) fn candidates(&self, text: &str, work: &Work) -> impl Iterator<Item = &T> {
        let end = self.0.partition_point(|entry| {
            work.spend_comparing(entry.prefix.len());
            *entry.prefix <= *text
        });
        let longest = self.ancestry(end.checked_sub(1)).find(|at| {
            let prefix = &self.0[*at].prefix;
            work.spend_comparing(prefix.len());
            text.starts_with(prefix)
        });
        self.ancestry(longest).flat_map(|at| &self.0[at].items)
    }

    fn ancestry(&self, first: Option<usize>) -> impl Iterator<Item = usize> {
        successors(first, |at| self.0[*at].parent)
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::btree_set, prelude::*};

    use super::*;

    proptest! {
        #[test]
        fn exactly_the_prefixes_of_a_text_are_found(
            prefixes in btree_set("[abé]{0,4}", 0..30),
            text in "[abé]{0,5}",
        ) {
            let index = PrefixIndex::new(prefixes.iter().map(|it| (&**it, vec![it])).collect());
            let found: Vec<_> = index.candidates(&text, &Work::default()).copied().collect();
            let expected: Vec<_> = prefixes.iter().rev().filter(|it| text.starts_with(*it)).collect();
            prop_assert_eq!(found, expected);
        }
    }
}
