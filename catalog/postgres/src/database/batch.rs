//! Evaluates a batch of commits in order, against the rows that one transaction has read. This file
//! does no I/O.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    ops::Bound,
    sync::Arc,
};

use dulse_catalog::{
    Commit, Row,
    changes::log::{self, SEGMENT_KEY},
    counter,
};

use super::stored::{self, shard_key, stored_bound, stored_keys};

/// The keys and ranges that a batch must read.
#[derive(Default)]
pub(super) struct Reads {
    pub(super) keys: BTreeSet<String>,
    /// The key ranges that the commits expect to be empty (`expect_none`), in commit order.
    pub(super) ranges: Vec<(String, String)>,
}

/// What a batch's reads found in the database.
pub(super) struct ReadResults {
    pub(super) rows: HashMap<Arc<str>, Row>,
    /// Whether each of [`Reads::ranges`] contains a row.
    pub(super) occupied: Vec<bool>,
}

/// The commits that are applied in one database transaction.
#[derive(Clone, Copy)]
pub(super) struct Batch<'a> {
    pub(super) commits: &'a [Commit],
    /// The counter shard that this batch adds to.
    pub(super) shard: u8,
    /// The revision of every row that the batch writes.
    pub(super) revision: u64,
    /// Whether the schema has a change log.
    pub(super) logs_changes: bool,
}

/// The new value of each stored row, or `None` to delete it. Sorted by key, so that transactions
/// rarely deadlock.
pub(super) type Writes = BTreeMap<String, Option<Arc<str>>>;

/// A batch's writes as parallel arrays, for use as SQL parameters.
#[derive(Default)]
pub(super) struct Columns<'a> {
    pub(super) revision: i64,
    pub(super) keys: Vec<&'a [u8]>,
    pub(super) checksums: Vec<i64>,
    pub(super) values: Vec<&'a [u8]>,
    pub(super) deleted_keys: Vec<&'a [u8]>,
}

impl Batch<'_> {
    pub(super) fn reads(self) -> Reads {
        self.reads_of(self.commits.iter())
    }

    /// Returns the reads to revalidate at write time: those of the commits whose conditions hold. A
    /// conflicting commit needs no revalidation, because it takes effect at the time of the read.
    pub(super) fn dependencies(self, holds: &[bool]) -> Reads {
        self.reads_of(self.commits.iter().zip(holds).filter(|(_, holds)| **holds).map(|it| it.0))
    }

    pub(super) fn columns(self, writes: &Writes) -> Columns<'_> {
        let mut columns = Columns { revision: self.revision.cast_signed(), ..Columns::default() };
        for (key, value) in writes {
            let Some(value) = value else {
                columns.deleted_keys.push(key.as_bytes());
                continue;
            };
            columns.keys.push(key.as_bytes());
            columns.checksums.push(stored::checksum(key, self.revision, value));
            columns.values.push(value.as_bytes());
        }
        columns
    }

    fn reads_of<'a>(self, commits: impl Iterator<Item = &'a Commit>) -> Reads {
        let mut reads = Reads::default();
        reads.keys.extend(self.logs_changes.then(|| SEGMENT_KEY.to_owned()));
        for commit in commits {
            reads.keys.extend(commit.expect.iter().flat_map(|(key, _)| stored_keys(key)));
            let added = commit
                .rows
                .iter()
                .filter(|(key, value)| counter::is_counter(key) && value.is_some());
            reads.keys.extend(added.map(|(key, _)| shard_key(key, self.shard)));
            let ranges = commit.expect_none.iter();
            reads.ranges.extend(ranges.map(|(from, to)| (stored_bound(from), stored_bound(to))));
        }
        reads
    }

    /// Returns whether each commit's conditions hold, and the writes of the commits that succeed.
    ///
    /// A range that an earlier commit of the batch emptied still counts as occupied. That is
    /// correct because the commits are concurrent: the conflicting commit can be ordered first.
    pub(super) fn decide(self, reads: &Reads, found: &ReadResults) -> (Vec<bool>, Writes) {
        let mut outcomes = Vec::new();
        let mut writes = Writes::new();
        let mut first_range = 0;
        for commit in self.commits {
            let mut ranges = first_range..first_range + commit.expect_none.len();
            first_range = ranges.end;
            let is_empty = |index: usize| {
                found.occupied.get(index) == Some(&false)
                    && reads.ranges.get(index).is_some_and(|range| !is_written(&writes, range))
            };
            let revision = |key: &str| {
                stored::assemble(key, |key| self.row(key, &writes, found))
                    .map_or(0, |row| row.revision)
            };
            let holds = ranges.all(is_empty)
                && commit.expect.iter().all(|(key, expected)| revision(key) == *expected);
            if holds {
                commit
                    .rows
                    .iter()
                    .for_each(|(key, value)| self.write(key, value.clone(), &mut writes, found));
            }
            outcomes.push(holds);
        }
        if let Some(segment) = self.row(SEGMENT_KEY, &writes, found) {
            let mut keys: Vec<&str> = writes.keys().map(|key| stored::owner_key(key)).collect();
            keys.dedup();
            let records = log::records(&segment.value, self.revision, &mut keys.into_iter());
            writes.extend(records);
        }
        (outcomes, writes)
    }

    /// Returns the combined revision of the counter shards that this batch adds to. It changes
    /// whenever one of them does.
    pub(super) fn shard_revision(self, found: &ReadResults) -> u64 {
        let suffix = shard_key("", self.shard);
        let shards =
            found.rows.iter().filter(|(key, _)| counter::is_counter(key) && key.ends_with(&suffix));
        shards.fold(0, |sum, (_, row)| sum.wrapping_add(row.revision))
    }

    fn row(self, key: &str, writes: &Writes, found: &ReadResults) -> Option<Row> {
        match writes.get(key) {
            Some(written) => written.clone().map(|value| Row { revision: self.revision, value }),
            None => found.rows.get(key).cloned(),
        }
    }

    fn write(self, key: &str, value: Option<Arc<str>>, writes: &mut Writes, found: &ReadResults) {
        match value {
            Some(added) if counter::is_counter(key) => {
                let key = shard_key(key, self.shard);
                let stored = self.row(&key, writes, found);
                writes.insert(
                    key,
                    Some(counter::add(stored.as_ref().map(|row| &*row.value), &added)),
                );
            }
            Some(value) => drop(writes.insert(key.to_owned(), Some(value))),
            None => writes.extend(stored_keys(key).into_iter().map(|key| (key, None))),
        }
    }
}

fn is_written(writes: &Writes, (from, to): &(String, String)) -> bool {
    let later = writes.range::<str, _>((Bound::Included(from.as_str()), Bound::Unbounded));
    later.take_while(|(key, _)| *key < to).any(|(_, value)| value.is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn commit(
        expect: &[(&str, u64)],
        empty: &[(&str, &str)],
        rows: &[(&str, Option<&str>)],
    ) -> Commit {
        Commit {
            expect: expect.iter().map(|(key, revision)| (key.to_string(), *revision)).collect(),
            expect_none: empty
                .iter()
                .map(|(from, to)| (from.to_string(), to.to_string()))
                .collect(),
            rows: rows
                .iter()
                .map(|(key, value)| (key.to_string(), value.map(Into::into)))
                .collect(),
        }
    }

    #[test]
    fn each_commit_sees_the_writes_of_the_earlier_ones_that_hold() {
        let commits = [
            commit(
                &[("a", 7)],
                &[("r", "s")],
                &[("a", None), ("r1", Some("x")), ("+n", Some("1"))],
            ),
            commit(&[("a", 7)], &[("b", "c")], &[("lost", Some("x")), ("+n", Some("100"))]),
            commit(&[], &[("r", "s")], &[("lost", Some("x"))]),
            commit(&[], &[("x", "y")], &[("lost", Some("x"))]),
            commit(&[("+n", 9)], &[], &[("lost", Some("x"))]),
            commit(&[("a", 0)], &[("b", "c")], &[("+n", Some("2"))]),
        ];
        let batch = Batch { commits: &commits, shard: 3, revision: 99, logs_changes: true };
        let reads = batch.reads();
        let row =
            |key: &str, revision, value: &str| (key.into(), Row { revision, value: value.into() });
        let found = ReadResults {
            rows: [row("a", 7, "old"), row("+n\u{0}3", 4, "10"), row("+n\0f", 5, "20")].into(),
            occupied: reads.ranges.iter().map(|(from, _)| from == "x").collect(),
        };
        let (outcomes, writes) = batch.decide(&reads, &found);
        assert_eq!(outcomes, [true, false, false, false, false, true]);
        let writes: Vec<_> = writes.iter().map(|(key, value)| (&**key, value.as_deref())).collect();
        assert_eq!(writes, [("+n\u{0}3", Some("13")), ("a", None), ("r1", Some("x"))]);
    }
}
