//! Does what one entry of a replication queue asks for. It has no timers and no network.
//!
//! A destination makes current whatever arrives last. So a key's versions go oldest first, each is recorded
//! before the next is sent, and none follows a newer one.

use crate::{
    error::Error,
    metadata::{
        events::entry::Entry,
        history::StoredVersion,
        keys::ObjectPath,
        objects,
        replication::{configuration, progress::ReplicatedKey},
        rows::{
            Object,
            ReplicationStatus::{Completed, Failed, Pending, Skipped},
        },
        store::Store,
    },
};

/// Why an attempt failed: a sentence for the operator.
#[derive(Debug)]
pub(crate) struct CopyError(pub(crate) String);

impl From<Error> for CopyError {
    fn from(error: Error) -> Self {
        Self(error.to_string())
    }
}

/// A bucket that takes copies.
pub(crate) trait Destination {
    /// Makes a version or delete marker the newest of its key, and returns its version id there.
    async fn add(&self, path: ObjectPath<'_>, version: &Object) -> Result<String, CopyError>;

    /// Gives a copy the version's tags and locks. Returns whether the copy still exists.
    async fn update(&self, key: &str, copy: &str, version: &Object) -> Result<bool, CopyError>;
}

/// Succeeds once the entry's version is no longer pending.
pub(crate) async fn replicate(
    store: &Store,
    target: &str,
    entry: &Entry,
    destination: &impl Destination,
) -> Result<(), CopyError> {
    let Some(replication) = &configuration::find(store, &entry.bucket, target).await? else {
        return Ok(());
    };
    let path = ObjectPath { bucket: &entry.bucket, key: &entry.key };
    let key = ReplicatedKey { store, replication, path };
    let id = entry.version.as_deref().unwrap_or_default();
    let mut found = objects::find_version(store, path, id).await?;
    while let Some(version) = found.filter(|version| key.is_pending(version)) {
        match key.copy_of(&version) {
            Some(copy) => {
                if let Err(error) = update(key, &version, copy, destination).await {
                    // The key's later entries wait for this one, but their versions need not.
                    add_all(key, key.unsent().await?.0, destination).await?;
                    return Err(error);
                }
            }
            None => add_unsent(key, &version, destination).await?,
        }
        found = key.version(version.value.stamp).await?;
    }
    Ok(())
}

/// Copies `queued` together with the key's other unsent versions, whose entries may come later.
async fn add_unsent(
    key: ReplicatedKey<'_>,
    queued: &StoredVersion,
    destination: &impl Destination,
) -> Result<(), CopyError> {
    #[cfg(test)]
    if crate::flaw::Flaw::VersionsInQueueOrder.is_active() {
        return add(key, queued, destination).await;
    }
    let (stamps, newest_copied) = key.unsent().await?;
    if newest_copied > Some(queued.value.stamp) {
        return Ok(key.record(queued, Skipped, None).await?);
    }
    add_all(key, stamps, destination).await
}

/// Copies the versions with these stamps in turn, unless they have been sent meanwhile.
async fn add_all(
    key: ReplicatedKey<'_>,
    stamps: Vec<u64>,
    destination: &impl Destination,
) -> Result<(), CopyError> {
    for stamp in stamps {
        let is_unsent = |it: &StoredVersion| key.is_pending(it) && key.copy_of(it).is_none();
        let Some(version) = key.version(stamp).await?.filter(is_unsent) else { continue };
        // The bucket may have lost its rules meanwhile, or its name to another owner.
        let current = configuration::find(key.store, key.path.bucket, &key.replication.target);
        if current.await?.as_ref() != Some(key.replication) {
            return Err(CopyError("the replication configuration has changed".to_owned()));
        }
        add(key, &version, destination).await?;
    }
    Ok(())
}

async fn add(
    key: ReplicatedKey<'_>,
    version: &StoredVersion,
    destination: &impl Destination,
) -> Result<(), CopyError> {
    // Only its customer can decrypt it.
    if version.value.encryption.as_ref().is_some_and(|it| it.master_key().is_none()) {
        return Ok(key.record(version, Failed, None).await?);
    }
    if is_durable(key, version).await? {
        let with_id =
            |CopyError(cause)| CopyError(format!("version {}: {cause}", version.value.version()));
        let copy = destination.add(key.path, &version.value).await.map_err(with_id)?;
        key.record(version, Completed, Some(&copy)).await?;
    }
    Ok(())
}

async fn update(
    key: ReplicatedKey<'_>,
    version: &StoredVersion,
    copy: &str,
    destination: &impl Destination,
) -> Result<(), CopyError> {
    if is_durable(key, version).await? {
        match destination.update(key.path.key, copy, &version.value).await? {
            true => key.record(version, Completed, Some(copy)).await?,
            false => key.record(version, Pending, None).await?,
        }
    }
    Ok(())
}

/// A database can show a commit that a failover would still undo. False if the version is gone.
async fn is_durable(key: ReplicatedKey<'_>, version: &StoredVersion) -> Result<bool, CopyError> {
    let mut row = (version.key.clone(), version.revision);
    while !key.store.catalog().confirm_durable(vec![row.clone()]).await {
        match key.version(version.value.stamp).await? {
            None => return Ok(false),
            // A newer version has moved it to another row.
            Some(moved) if moved.revision != row.1 && moved.value == version.value => {
                row = (moved.key, moved.revision);
            }
            Some(_) => return Err(CopyError("its last change is not durable yet".to_owned())),
        }
    }
    Ok(true)
}
