//! How a new version enters its key's history: as a client's upload, as an import that keeps its
//! time and locks from another store, or from a backup.

use crate::{
    error::{Error, Result},
    metadata::{
        clock::Time,
        gc::garbage::Garbage,
        keys,
        object::{
            history::{History, Preconditions},
            object_lock::{self, Governance},
            objects::Purpose,
        },
        rows::{NULL_VERSION, Object, ObjectMetadata, Origin},
        store::Store,
        transaction::Transaction,
    },
};

#[derive(Clone, Copy)]
pub enum Arrival<'a> {
    /// A client's upload, which becomes the newest version and follows the bucket's versioning
    /// state and default retention.
    Upload {
        metadata: &'a ObjectMetadata,
        preconditions: &'a Preconditions,
    },
    Import(&'a Imported),
    Restore(&'a Restored),
}

/// A version or delete marker from a backup. It is committed only while its key is as the restore
/// saw it, so that a concurrent write wins. Otherwise it fails with `PreconditionFailed`.
pub struct Restored {
    pub metadata: ObjectMetadata,
    pub position: Position,
    /// The revision of the row of the key's newest version, or `None` if the key had no version.
    /// Every new version of the key changes it.
    pub seen_revision: Option<u64>,
}

/// Where a restored version goes in its key's history.
#[derive(Clone, Copy)]
pub enum Position {
    /// On top, like a client's upload.
    Newest {
        /// Whether the version may replace a null version that is not a delete marker.
        may_replace: bool,
    },
    /// At its stamp in the backup, and so under its old version id. It replaces nothing, and never
    /// hides a current version.
    Original {
        stamp: u64,
        /// The stamp for the needles' records. It differs from `stamp`, so that a rebuild can tell
        /// them from the needles of the original and of other attempts.
        record_stamp: u64,
        is_versioned: bool,
    },
}

impl Position {
    /// Whether a version may take this position. `history` must be read for [`Self::purpose`].
    pub fn is_free(self, history: &History<'_>) -> bool {
        match self {
            Self::Newest { may_replace } => {
                may_replace || history.null.as_ref().is_none_or(|null| null.value.is_marker)
            }
            Self::Original { stamp, is_versioned, .. } => {
                history.current.as_ref().is_none_or(|current| current.value.stamp > stamp)
                    && (is_versioned || history.null.is_none())
            }
        }
    }

    pub fn purpose(self) -> Purpose {
        match self {
            Self::Original { is_versioned: false, .. } => Purpose::InsertNull,
            Self::Original { .. } | Self::Newest { .. } => Purpose::Put,
        }
    }
}

impl Restored {
    /// Returns the stamp, the versioning state and the metadata for the version's needles.
    fn admit(&self, history: &History<'_>, now: Time) -> Result<(u64, bool, ObjectMetadata)> {
        if history.newest().map(|newest| newest.revision) != self.seen_revision
            || !self.position.is_free(history)
        {
            return Err(Error::PreconditionFailed("the key has not changed"));
        }
        match self.position {
            Position::Newest { .. } => {
                let metadata = object_lock::apply_default(&history.bucket, &self.metadata, now)?;
                Ok((now.stamp(), history.is_versioning_enabled(), metadata))
            }
            Position::Original { record_stamp, is_versioned, .. } => {
                if object_lock::is_used_by(&self.metadata) {
                    object_lock::require_enabled(&history.bucket)?;
                }
                Ok((record_stamp, is_versioned, self.metadata.clone()))
            }
        }
    }

    fn stage(
        &self,
        txn: &mut Transaction<'_>,
        history: &History<'_>,
        object: Object,
        now: Time,
    ) -> Result<Object> {
        let Position::Original { stamp, .. } = self.position else {
            return history.put(&mut txn.writes, object, now);
        };
        if (object.is_versioned || object.is_marker) && history.bucket.versioning.is_none() {
            return Err(Error::InvalidBucketState("the bucket has no versioning"));
        }
        let object = Object { stamp, ..object };
        history.insert(&mut txn.writes, &object)?;
        Ok(object)
    }
}

/// An imported version or delete marker, whose position in the history and whose locks come from
/// the source store.
pub struct Imported {
    pub stamp: u64,
    pub origin: Origin,
    pub metadata: ObjectMetadata,
    /// The stamp of the key's newest version when the import last read it. If that has changed, the
    /// commit conflicts.
    pub newest: Option<u64>,
}

impl Imported {
    fn is_versioned(&self) -> bool {
        self.origin.version != NULL_VERSION
    }

    fn check(&self, history: &History<'_>) -> Result<()> {
        let is_replaceable = |null: &Object| null.origin.is_some() && null.stamp < self.stamp;
        let replaced = history.null.as_ref().filter(|_| !self.is_versioned());
        if history.newest().map(|newest| newest.value.stamp) != self.newest
            || self.newest == Some(self.stamp)
            || replaced.is_some_and(|null| !is_replaceable(&null.value))
        {
            return Err(Error::Contention);
        }
        if object_lock::is_used_by(&self.metadata) {
            object_lock::require_enabled(&history.bucket)?;
        }
        Ok(())
    }

    fn insert(
        &self,
        txn: &mut Transaction<'_>,
        history: &History<'_>,
        object: Object,
        now: Time,
    ) -> Result<Object> {
        if (object.is_versioned || object.is_marker) && history.bucket.versioning.is_none() {
            return Err(Error::InvalidBucketState(
                "the bucket has no versioning yet: repeat the import",
            ));
        }
        let mut origin = Box::new(self.origin.clone());
        if object.encryption.is_some() {
            // Do not store the source's ETag, which would confirm a guess at the plaintext.
            origin.etag.clear();
        }
        let object = Object { origin: Some(origin), ..object };
        txn.require_absent(keys::version(history.path, object.stamp));
        if let Some(replaced) = history.insert(&mut txn.writes, &object)? {
            object_lock::check_deletable(&replaced.metadata, Governance::Enforce, now)?;
            Garbage::of_object(replaced).enqueue(&mut txn.writes, now.garbage_due_ms)?;
        }
        Ok(object)
    }
}

impl Arrival<'_> {
    pub fn purpose(self) -> Purpose {
        match self {
            Self::Import(imported) if !imported.is_versioned() => Purpose::InsertNull,
            Self::Restore(restored) => restored.position.purpose(),
            Self::Import(_) | Self::Upload { .. } => Purpose::Put,
        }
    }

    /// Checks that the new version may be added to `history`, and returns its row without any
    /// content. This runs before the body is read, and again on the state that the commit depends
    /// on.
    pub fn admit(self, store: &Store, history: &History<'_>, now: Time) -> Result<Object> {
        let (stamp, is_versioned, metadata) = match self {
            Self::Upload { metadata, preconditions } => {
                preconditions.check(history.current.as_ref(), &store.keyring)?;
                let metadata = object_lock::apply_default(&history.bucket, metadata, now)?;
                (now.stamp(), history.is_versioning_enabled(), metadata)
            }
            Self::Import(imported) => {
                imported.check(history)?;
                (imported.stamp, imported.is_versioned(), imported.metadata.clone())
            }
            Self::Restore(restored) => restored.admit(history, now)?,
        };
        Ok(Object { stamp, is_versioned, metadata, ..Object::default() })
    }

    /// Adds a version that `admit` has accepted to the transaction, and returns it as it will be
    /// stored.
    pub fn stage(
        self,
        txn: &mut Transaction<'_>,
        history: &History<'_>,
        object: Object,
        now: Time,
    ) -> Result<Object> {
        match self {
            Self::Upload { .. } => history.put(&mut txn.writes, object, now),
            Self::Import(imported) => imported.insert(txn, history, object, now),
            Self::Restore(restored) => restored.stage(txn, history, object, now),
        }
    }
}
