//! The versions of one object key, and every transition between them. This file does no I/O.
//!
//! The current version has a row in the objects table. Noncurrent versions and delete markers are
//! in the versions table, newest first. A key has a current version if and only if its newest
//! version is not a delete marker.

use super::object_lock::{self, Governance};
use crate::{
    error::{Error, Result},
    metadata::{
        bucket::usage::Usage,
        clock::Time,
        codec::Stored,
        encryption::{digests, keyring::Keyring},
        gc::garbage::Garbage,
        keys::{self, ObjectPath},
        rows::{Bucket, Object, Versioning},
        transaction::Writes,
    },
};

pub type StoredVersion = Stored<Object>;

/// The part of an object key's version history that one change depends on.
#[derive(Clone, Debug)]
pub struct History<'a> {
    pub path: ObjectPath<'a>,
    pub bucket: Bucket,
    pub current: Option<StoredVersion>,
    /// The key's newest noncurrent versions and delete markers, as many as were read.
    pub noncurrent: Vec<StoredVersion>,
    /// The key's null version, if it was searched for and exists.
    pub null: Option<StoredVersion>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum EtagPattern {
    Any,
    OneOf(Vec<String>),
}

/// The If-Match and If-None-Match conditions of a write or a delete.
#[derive(Clone, Debug, Default)]
pub struct Preconditions {
    pub if_match: Option<EtagPattern>,
    pub if_none_match: Option<EtagPattern>,
}

impl EtagPattern {
    /// Whether the version's ETag matches. An encrypted object also matches its opaque ETag, which
    /// listings show while its master key is missing.
    fn matches(&self, version: &StoredVersion, keyring: &Keyring) -> Result<bool> {
        let Self::OneOf(etags) = self else { return Ok(true) };
        let path = ObjectPath::of_row(&version.key);
        let object = &version.value;
        Ok(etags.contains(&object.etag)
            || etags.contains(&digests::visible_etag(keyring, path, object)?))
    }
}

impl Preconditions {
    pub fn check(&self, version: Option<&StoredVersion>, keyring: &Keyring) -> Result<()> {
        if let Some(pattern) = &self.if_match
            && !pattern
                .matches(version.ok_or(Error::NoSuchKey { delete_marker: None })?, keyring)?
        {
            return Err(Error::PreconditionFailed("If-Match"));
        }
        match self.if_none_match.as_ref().zip(version) {
            Some((pattern, version)) if pattern.matches(version, keyring)? => {
                Err(Error::PreconditionFailed("If-None-Match"))
            }
            _ => Ok(()),
        }
    }
}

impl History<'_> {
    pub fn newest(&self) -> Option<&StoredVersion> {
        self.current.as_ref().or(self.noncurrent.first())
    }

    pub(crate) fn is_versioning_enabled(&self) -> bool {
        self.bucket.versioning == Some(Versioning::Enabled)
    }

    /// Returns `object` with the stamp and versioning state that [`Self::put`] would give it.
    pub fn next_version(&self, object: Object) -> Object {
        let stamp = match self.newest().map(|newest| newest.value.stamp) {
            // Adding just 1 would reuse the id of a version that was deleted from this position.
            Some(newest) if newest >= object.stamp => newest + 1 + object.stamp % 1_000_003,
            _ => object.stamp,
        };
        Object { stamp, is_versioned: self.is_versioning_enabled(), ..object }
    }

    /// Makes `object` the newest version, and returns it with its final stamp.
    pub fn put(&self, writes: &mut Writes, object: Object, now: Time) -> Result<Object> {
        let object = self.next_version(object);
        if let Some(replaced) = self.insert(writes, &object)? {
            object_lock::check_deletable(&replaced.metadata, Governance::Enforce, now)?;
            Garbage::of_object(replaced).enqueue(writes, now.garbage_due_ms)?;
        }
        Ok(object)
    }

    /// Replaces the null version with one that has the same data and a new amendment. Returns the
    /// previous amendment, if any, as garbage.
    pub fn amend(&self, writes: &mut Writes, object: &Object, now: Time) -> Result<Garbage> {
        let replaced = self.insert(writes, object)?.filter(|replaced| replaced.data == object.data);
        let replaced = replaced.ok_or_else(|| Error::internal("an amendment has no object"))?;
        object_lock::check_deletable(&replaced.metadata, Governance::Enforce, now)?;
        Ok(Garbage::of_needles(replaced.amendment.into_iter().collect()))
    }

    /// Deletes the current version, or in a versioned bucket adds a delete marker and returns it.
    pub fn delete(&self, writes: &mut Writes, now: Time) -> Result<Option<Object>> {
        if self.bucket.versioning.is_some() {
            let marker = Object { stamp: now.stamp(), is_marker: true, ..Object::default() };
            return self.put(writes, marker, now).map(Some);
        }
        if let Some(current) = &self.current {
            object_lock::check_deletable(&current.value.metadata, Governance::Enforce, now)?;
            self.remove(writes, &[current], now)?;
        }
        Ok(None)
    }

    /// Deletes distinct versions permanently. If the newest is among them, the next one that
    /// remains takes its place. Returns whether the key still has a current version.
    pub fn remove(
        &self,
        writes: &mut Writes,
        versions: &[&StoredVersion],
        now: Time,
    ) -> Result<bool> {
        let mut change = Usage::default();
        for version in versions {
            writes.delete(version.key.clone());
            Garbage::of_object(&version.value).enqueue(writes, now.garbage_due_ms)?;
            change = change.minus(Usage::of_version(&version.value));
        }
        let is_removed = |row: &StoredVersion| versions.iter().any(|it| it.key == row.key);
        let mut has_current = self.current.as_ref().is_some_and(|current| !is_removed(current));
        if self.newest().is_some_and(is_removed)
            && let Some(next) = self.noncurrent.iter().find(|next| !is_removed(next))
            && !next.value.is_marker
        {
            writes.delete(next.key.clone());
            writes.put(keys::object(self.path), &next.value)?;
            has_current = true;
        }
        self.record_usage(writes, change, has_current);
        Ok(has_current)
    }

    /// Adds a version at the position that its stamp gives it. A null version replaces the existing
    /// null version, which must be older. The replaced version is returned, and the caller must
    /// release its needles.
    pub fn insert(&self, writes: &mut Writes, object: &Object) -> Result<Option<&Object>> {
        let replaced = self.null.as_ref().filter(|_| !object.is_versioned);
        if let Some(replaced) = replaced {
            writes.delete(replaced.key.clone());
        }
        let newer = self.newest().filter(|newest| newest.value.stamp > object.stamp);
        if let Some(newest) = newer {
            // Searches rely on the newest row changing whenever a version is added.
            writes.put(newest.key.clone(), &newest.value)?;
        } else if let Some(current) = &self.current
            && replaced.is_none_or(|replaced| replaced.key != current.key)
        {
            writes.delete(current.key.clone());
            writes.put(keys::version(self.path, current.value.stamp), &current.value)?;
        }
        if newer.is_some() || object.is_marker {
            writes.put(keys::version(self.path, object.stamp), object)?;
        } else {
            writes.put(keys::object(self.path), object)?;
        }
        let has_current = if newer.is_some() { self.current.is_some() } else { !object.is_marker };
        self.record_usage(writes, self.growth(object), has_current);
        Ok(replaced.map(|replaced| &replaced.value))
    }

    /// Returns how inserting `object` would change the bucket's numbers of versions and bytes.
    pub fn growth(&self, object: &Object) -> Usage {
        let replaced = self.null.as_ref().filter(|_| !object.is_versioned);
        let freed = replaced.map(|replaced| Usage::of_version(&replaced.value));
        Usage::of_version(object).minus(freed.unwrap_or_default())
    }

    fn record_usage(&self, writes: &mut Writes, change: Usage, has_current: bool) {
        let objects = i64::from(has_current) - i64::from(self.current.is_some());
        Usage { objects, ..change }.record(writes, self.path.bucket, &self.bucket);
    }
}
