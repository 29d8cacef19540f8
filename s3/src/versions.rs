//! The versions of an object, and what becomes of them when it is stored anew or deleted. Pure.
//!
//! The present object has a row by which it is found at once; earlier ones and the markers that say that it
//! was deleted have others, the latest first. There is a present object if the latest of all is no marker.

use std::sync::Arc;

use dulse_shared::wire::Commit;
use s3s::{S3Result, s3_error};

use crate::rows::{self, Bucket, NULL_VERSION, Object, Place, Unused, Versioning};

/// Who reads an object that is replaced or deleted has so long to end.
const READ_ON_MS: u64 = 15 * 60 * 1000;

/// A row that was found, and what it says.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Kept {
    pub(crate) row: String,
    pub(crate) revision: u64,
    pub(crate) object: Object,
}

/// What a bucket has under one key.
#[derive(Clone, Debug)]
pub(crate) struct Versions<'a> {
    pub(crate) place: Place<'a>,
    pub(crate) bucket: Bucket,
    pub(crate) bucket_revision: u64,
    pub(crate) current: Option<Kept>,
    /// Earlier ones as far as they are needed, the latest first.
    pub(crate) earlier: Vec<Kept>,
}

/// How many earlier versions a change needs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Needs {
    /// None, to look at the present one.
    Nothing,
    /// The one that a later one follows on.
    ToFollow,
    /// Those that one gives way to.
    ToRemove,
}

impl Versions<'_> {
    /// How many earlier versions are needed; if there is no number, the latest and that without an id.
    pub(crate) fn missing(&self, needs: Needs) -> Option<usize> {
        match (needs, self.bucket.versioning) {
            (Needs::Nothing, _) | (_, None) => Some(0),
            (Needs::ToRemove, _) => Some(2),
            // Only one has no id, and a later one without takes its place.
            (Needs::ToFollow, Some(Versioning::Suspended)) => {
                let current = self.current.as_ref();
                current.filter(|current| !current.object.is_versioned).map(|_| 0)
            }
            (Needs::ToFollow, Some(Versioning::Enabled)) => {
                Some(usize::from(self.current.is_none()))
            }
        }
    }

    /// A commit that rests on what was read.
    pub(crate) fn commit(&self) -> Commit {
        let revision = self.current.as_ref().map_or(0, |current| current.revision);
        let mut commit = Commit {
            expect: vec![
                (rows::bucket_key(self.place.bucket), self.bucket_revision),
                (rows::object_key(self.place), revision),
            ],
            ..Commit::default()
        };
        commit.expect.extend(self.earlier.iter().map(|read| (read.row.clone(), read.revision)));
        if self.bucket.versioning.is_some() && self.current.is_none() {
            // A marker that came meanwhile changed nothing of the above.
            let from = rows::versions_key(self.place);
            let latest = self.earlier.first().map(|latest| latest.row.clone());
            let to = latest.unwrap_or_else(|| format!("{from}\u{10ffff}"));
            commit.expect_none.push((from, to));
        }
        commit
    }

    /// A stamp that makes something the latest version.
    fn next_stamp(&self, now: u64) -> u64 {
        let latest = self.current.as_ref().or(self.earlier.first());
        latest.map_or(now, |latest| now.max(latest.object.stamp + 1))
    }

    /// Makes `object` the present one, and tells its version.
    pub(crate) fn put(&self, object: &Object, now_ms: u64) -> S3Result<(Commit, String)> {
        let mut commit = self.commit();
        let object = Object {
            stamp: self.next_stamp(object.stamp),
            is_versioned: self.bucket.versioning == Some(Versioning::Enabled),
            ..object.clone()
        };
        self.make_way(&mut commit, &object, now_ms)?;
        commit.rows.push((rows::object_key(self.place), Some(object.written()?)));
        Ok((commit, object.version()))
    }

    /// Deletes the present object. Where versions are kept it becomes an earlier one, and a marker the latest.
    pub(crate) fn delete(&self, now: u64) -> S3Result<(Commit, Option<Object>)> {
        let mut commit = self.commit();
        let now_ms = now / 1_000_000;
        let Some(versioning) = self.bucket.versioning else {
            let Some(current) = &self.current else { return Ok((Commit::default(), None)) };
            current.remove(&mut commit, now_ms)?;
            return Ok((commit, None));
        };
        let marker = Object {
            stamp: self.next_stamp(now),
            is_versioned: versioning == Versioning::Enabled,
            is_marker: true,
            ..Object::default()
        };
        self.make_way(&mut commit, &marker, now_ms)?;
        if self.current.is_some() {
            commit.rows.push((rows::object_key(self.place), None));
        }
        let row = rows::version_key(self.place, marker.stamp);
        commit.rows.push((row, Some(marker.written()?)));
        Ok((commit, Some(marker)))
    }

    /// What is there makes way for a later version. Of those without an id there is only one.
    pub(crate) fn make_way(
        &self,
        commit: &mut Commit,
        later: &Object,
        now_ms: u64,
    ) -> S3Result<()> {
        let is_replaced = |kept: &&Kept| !later.is_versioned && !kept.object.is_versioned;
        match &self.current {
            Some(current) if is_replaced(&current) => {
                unused(commit, &current.object.unused(), now_ms + READ_ON_MS)?;
            }
            Some(Kept { object, .. }) => {
                let row = rows::version_key(self.place, object.stamp);
                commit.rows.push((row, Some(object.written()?)));
            }
            None => {}
        }
        for earlier in self.earlier.iter().filter(is_replaced) {
            commit.expect.push((earlier.row.clone(), earlier.revision));
            earlier.remove(commit, now_ms)?;
        }
        Ok(())
    }

    /// Deletes one version for good. If it is the latest, the one before takes its place.
    pub(crate) fn remove(&self, version: &Kept, now_ms: u64) -> S3Result<Commit> {
        let mut commit = self.commit();
        commit.expect.push((version.row.clone(), version.revision));
        version.remove(&mut commit, now_ms)?;
        let latest = self.current.as_ref().or(self.earlier.first());
        if latest.is_some_and(|latest| latest.row == version.row)
            && let Some(next) = self.earlier.iter().find(|next| next.row != version.row)
        {
            commit.expect.push((next.row.clone(), next.revision));
            if !next.object.is_marker {
                commit.rows.push((next.row.clone(), None));
                let present = rows::object_key(self.place);
                commit.rows.push((present, Some(next.object.written()?)));
            }
        }
        Ok(commit)
    }
}

impl Kept {
    fn remove(&self, commit: &mut Commit, now_ms: u64) -> S3Result<()> {
        commit.rows.push((self.row.clone(), None));
        unused(commit, &self.object.unused(), now_ms + READ_ON_MS)
    }

    /// A commit that changes what is said of it, and nothing else.
    pub(crate) fn rewritten(&self, object: &Object) -> S3Result<Commit> {
        let rows = vec![(self.row.clone(), Some(object.written()?))];
        let expect = vec![(self.row.clone(), self.revision)];
        Ok(Commit { expect, rows, ..Commit::default() })
    }

    /// Refuses to delete it while it is locked.
    pub(crate) fn check_lock(&self, now_ms: u64, may_bypass: bool) -> S3Result<()> {
        let about = &self.object.about;
        let is_retained = about.retention.is_some_and(|retention| {
            retention.until_ms > now_ms && (retention.is_strict || !may_bypass)
        });
        match is_retained || about.is_held {
            true => Err(s3_error!(AccessDenied, "this version is locked")),
            false => Ok(()),
        }
    }
}

/// Notes what may be deleted from `due_ms` on.
pub(crate) fn unused(commit: &mut Commit, unused: &Unused, due_ms: u64) -> S3Result<()> {
    let needle = unused.needles.first().map(ToString::to_string);
    if let Some(of) = needle.or_else(|| unused.upload.clone()) {
        let text: Arc<str> = rows::written(unused)?;
        commit.rows.push((rows::unused_key(due_ms, &of), Some(text)));
    }
    Ok(())
}

/// Refuses what is no version's id.
pub(crate) fn check_version(id: &str) -> S3Result<()> {
    let is_stamp = id.len() == 16 && id.bytes().all(|byte| byte.is_ascii_hexdigit());
    if is_stamp || id == NULL_VERSION {
        return Ok(());
    }
    Err(s3_error!(InvalidArgument, "there are no version ids of this kind"))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use dulse_shared::wire::Row;
    use proptest::prelude::*;

    use super::*;
    use crate::rows::Piece;

    const PLACE: Place<'static> = Place { bucket: "b", key: "k" };

    /// Rows as the catalog keeps them.
    #[derive(Default)]
    struct Rows(BTreeMap<String, Row>, u64);

    impl Rows {
        fn make(&mut self, commit: Commit) {
            self.1 += 1;
            for (key, revision) in &commit.expect {
                let found = self.0.get(key).map_or(0, |row| row.revision);
                assert!(key.starts_with('b') || found == *revision, "{key}");
            }
            for (from, to) in commit.expect_none {
                assert_eq!(self.0.range(from..to).count(), 0);
            }
            for (key, value) in commit.rows {
                match value {
                    Some(value) => self.0.insert(key, Row { revision: self.1, value }),
                    None => self.0.remove(&key),
                };
            }
        }

        fn kept(&self, from: &str) -> Vec<Kept> {
            let rows = self.0.range(from.to_owned()..).take_while(|(key, _)| key.starts_with(from));
            let kept = |(key, row): (&String, &Row)| Kept {
                row: key.clone(),
                revision: row.revision,
                object: rows::read(row).unwrap(),
            };
            rows.map(kept).collect()
        }

        /// What a gateway would read.
        fn versions(&self, versioning: Option<Versioning>, needs: Needs) -> Versions<'static> {
            let mut versions = Versions {
                place: PLACE,
                bucket: Bucket { versioning, ..Bucket::default() },
                bucket_revision: 0,
                current: self.kept(&rows::object_key(PLACE)).pop(),
                earlier: Vec::new(),
            };
            let missing = versions.missing(needs).unwrap_or(usize::MAX);
            let all = self.kept(&rows::versions_key(PLACE)).into_iter();
            versions.earlier = all.take(missing).collect();
            versions
        }
    }

    proptest! {
        /// Beside a list of versions, the latest last: a number for each object, none for a marker.
        #[test]
        fn versions_are_those_of_a_list(
            steps in proptest::collection::vec((0..6_u8, any::<prop::sample::Index>()), 0..60)
        ) {
            let (mut rows, mut list) = (Rows::default(), Vec::<(bool, Option<u64>)>::new());
            let mut versioning = None;
            for (n, (step, at)) in (1..).zip(steps) {
                let is_versioned = versioning == Some(Versioning::Enabled);
                let add = |list: &mut Vec<(bool, Option<u64>)>, number| {
                    list.retain(|(with_id, _)| is_versioned || *with_id);
                    list.push((is_versioned, number));
                };
                match step {
                    0 => versioning = Some(Versioning::Enabled),
                    1 if versioning.is_some() => versioning = Some(Versioning::Suspended),
                    2 | 3 => {
                        let fid = format!("3,{n:x}00000000").parse().unwrap();
                        // Clocks differ.
                        let stamp = 1_000_000 - n % 7 * 100;
                        let data = vec![Piece { fid, size: n }];
                        let object = Object { stamp, size: n, data, ..Object::default() };
                        let versions = rows.versions(versioning, Needs::ToFollow);
                        rows.make(versions.put(&object, 0).unwrap().0);
                        add(&mut list, Some(n));
                    }
                    4 => {
                        let versions = rows.versions(versioning, Needs::ToFollow);
                        let (commit, marker) = versions.delete(1_000_000).unwrap();
                        rows.make(commit);
                        match marker {
                            Some(_) => add(&mut list, None),
                            None => list.clear(),
                        }
                    }
                    _ if !list.is_empty() => {
                        let at = at.index(list.len());
                        let mut all = rows.kept("v");
                        all.reverse();
                        all.extend(rows.kept("o"));
                        let versions = rows.versions(versioning.or(Some(Versioning::Enabled)), Needs::ToRemove);
                        rows.make(versions.remove(&all[at], 0).unwrap());
                        list.remove(at);
                    }
                    _ => {}
                }
                let mut found = rows.kept("v");
                found.reverse();
                let current = rows.kept("o");
                let is_present = list.last().is_some_and(|(_, number)| number.is_some());
                prop_assert_eq!(current.len(), usize::from(is_present));
                found.extend(current);
                let found: Vec<(bool, Option<u64>)> = found
                    .iter()
                    .map(|Kept { object, .. }| {
                        (object.is_versioned, (!object.is_marker).then_some(object.size))
                    })
                    .collect();
                prop_assert_eq!(&found, &list);
                // Each object has its needles, or they are to be deleted.
                let unused = rows.0.keys().filter(|key| key.starts_with('x')).count();
                let objects = list.iter().filter(|(_, number)| number.is_some()).count();
                prop_assert!(unused + objects <= n as usize);
            }
        }
    }
}
