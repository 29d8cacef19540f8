//! What must hold whenever replication says that it has caught up.

use dulse_s3_store::metadata::{
    keys::{ObjectPath, Table},
    object::history::StoredVersion,
    rows::Object,
};

use crate::{simulation::model::KEYS, workers::replication::memory_bucket::MemoryBucket};

/// Asserts that the destination matches the source after replication has caught up.
///
/// `earlier` is the destination's content at the previous catch-up, plus the legal holds placed
/// there since. `excused` lists the ETags of versions that may lack a copy while they are
/// noncurrent: a version that a rebuild restores beneath a replicated one cannot be sent without
/// becoming current, so it is counted as dropped.
pub(super) fn judge(
    source: &[StoredVersion],
    destination: &MemoryBucket,
    earlier: &[(String, Object)],
    excused: &[String],
) {
    let key_of = |row: &StoredVersion| ObjectPath::of_row(&row.key).key.to_owned();
    let read = |version: &Object| (version.etag.clone(), version.metadata.tags.clone());
    for key in KEYS {
        let current =
            source.iter().find(|row| Table::Objects.contains(&row.key) && key_of(row) == key);
        let ours = current.map(|row| &row.value);
        let theirs = destination.current(key);
        assert_eq!(ours.map(read), theirs.as_ref().map(read), "violation: {key} reads differently");
        let is_held = |version: &Object| version.metadata.has_legal_hold;
        assert!(
            ours.is_some_and(is_held) <= theirs.as_ref().is_some_and(is_held),
            "violation: {key} is not held"
        );
    }
    let copies = destination.copies.lock();
    for row in source.iter().filter(|row| !row.value.is_marker) {
        let is_copy =
            |(key, copy): &(String, Object)| *key == key_of(row) && read(copy) == read(&row.value);
        let is_excused = excused.contains(&row.value.etag);
        assert!(is_excused || copies.iter().any(is_copy), "violation: {row:?} has no copy");
    }
    assert!(copies.len() >= earlier.len(), "violation: a version was lost");
    for ((_, before), (key, now)) in earlier.iter().zip(&*copies) {
        assert_eq!(before.etag, now.etag, "violation: a version of {key} was lost");
        let was_lifted = before.metadata.has_legal_hold && !now.metadata.has_legal_hold;
        assert!(!was_lifted, "violation: a hold on {key} was lifted");
    }
}
