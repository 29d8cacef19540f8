//! Processes one entry of a replication queue. It has no timers and no network of its own.
//!
//! At the destination, whichever version arrives last becomes current. So a key's versions are sent
//! oldest first, each is recorded before the next is sent, and none is sent after a newer one.

use dulse_s3_store::metadata::{
    events::entry::Entry,
    keys::ObjectPath,
    object::{history::StoredVersion, objects},
    replication::{configuration, progress::ReplicatedKey, queueing::COMPARISON},
    rows::{
        Object,
        ReplicationStatus::{Completed, Failed, Pending, Skipped},
    },
    store::Store,
};

use super::{
    comparison::{AttributeGap, is_duplicate},
    destination::{AddedCopy, CopyError, Destination, DestinationLookup, Replica},
    reconcile::{ReconcileOutcome, reconcile},
};

/// Processes a replication queue entry. Succeeds once its version is no longer pending, or once the
/// key that it asks to compare is reconciled.
pub async fn replicate(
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
    if entry.kind == COMPARISON {
        return Box::pin(reconcile_key(key, destination)).await;
    }
    let id = entry.version.as_deref().unwrap_or_default();
    settle(key, objects::find_version(store, path, id).await?, destination).await
}

async fn reconcile_key(
    key: ReplicatedKey<'_>,
    destination: &impl Destination,
) -> Result<(), CopyError> {
    loop {
        let Some(newest) = key.newest().await? else { return hide(key, destination).await };
        if key.replication.rule_of(key.path.key, &newest.value).is_none() {
            return Ok(());
        }
        let is_done = match reconcile(key, &newest, destination).await? {
            ReconcileOutcome::Settled | ReconcileOutcome::Incomplete => true,
            ReconcileOutcome::Changed => false,
            ReconcileOutcome::Unreadable => key.set_state(&newest, Pending, None).await?,
            ReconcileOutcome::Pending => {
                // An edit, unlike a new copy, does not make its version current.
                let is_new = key.copy_of(&newest).is_none();
                settle(key, Some(newest), destination).await?;
                is_new
            }
        };
        if is_done {
            return Ok(());
        }
    }
}

/// Adds a delete marker at the destination for a key of which the source has no version left.
async fn hide(key: ReplicatedKey<'_>, destination: &impl Destination) -> Result<(), CopyError> {
    #[cfg(test)]
    if dulse_s3_store::flaw::Flaw::PurgedKeyStaysVisible.is_active() {
        return Ok(());
    }
    let marker = Object { is_marker: true, ..Object::default() };
    if key.replication.rule_of(key.path.key, &marker).is_none() {
        return Ok(());
    }
    match destination.find(key.path.key, None).await {
        Ok(DestinationLookup::Version(_) | DestinationLookup::Unknown) => {
            destination.add(key.path, &marker).await.map(drop)
        }
        // A destination that rejects the key cannot have it.
        Err(error) if error.is_rejection => Ok(()),
        found => found.map(drop),
    }
}

/// Sends a version, or its edits, until it is no longer pending.
async fn settle(
    key: ReplicatedKey<'_>,
    mut found: Option<StoredVersion>,
    destination: &impl Destination,
) -> Result<(), CopyError> {
    while let Some(version) = found.filter(|version| key.is_pending(version)) {
        match key.copy_of(&version) {
            Some(copy) => update(key, &version, copy, destination).await?,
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
    if dulse_s3_store::flaw::Flaw::VersionsInQueueOrder.is_active() {
        return add(key, queued, destination).await;
    }
    let (stamps, newest_copied) = key.unsent().await?;
    if newest_copied > Some(queued.value.stamp) {
        return Ok(key.record(queued, Skipped, None).await?);
    }
    for stamp in stamps {
        let is_unsent = |it: &StoredVersion| key.is_pending(it) && key.copy_of(it).is_none();
        let Some(version) = key.version(stamp).await?.filter(is_unsent) else { continue };
        // The bucket's rules may have been removed in the meantime, or its name reused by another
        // owner.
        let current = configuration::find(key.store, key.path.bucket, &key.replication.target);
        if current.await?.as_ref() != Some(key.replication) {
            return Err(CopyError::new("the replication configuration has changed"));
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
    if version.value.needs_customer_key() {
        return Ok(key.record(version, Failed, None).await?);
    }
    if !is_durable(key, version).await? {
        return Ok(());
    }
    let added = destination.add(key.path, &version.value).await;
    let AddedCopy { version_id, refusal } =
        added.map_err(|error| error.about(format!("version {}", version.value.version())))?;
    conclude(key, version, &version_id, refusal).await
}

/// Brings the tags and locks of an existing copy up to date. An edit that the destination rejects
/// is skipped, so that it blocks nothing, and the next scan retries it.
async fn update(
    key: ReplicatedKey<'_>,
    version: &StoredVersion,
    copy: &str,
    destination: &impl Destination,
) -> Result<(), CopyError> {
    if !is_durable(key, version).await? {
        return Ok(());
    }
    let replica = match destination.find(key.path.key, Some(copy)).await? {
        DestinationLookup::Version(recorded) => {
            duplicate(key, version, destination).await?.unwrap_or(recorded)
        }
        DestinationLookup::Marker(_) | DestinationLookup::Absent => {
            return Ok(key.record(version, Pending, None).await?);
        }
        DestinationLookup::Unknown => {
            let refusal = "the access key may not read it".to_owned();
            return conclude(key, version, copy, Some(refusal)).await;
        }
    };
    let gap = AttributeGap::of(&version.value, &replica, key.store.now().await?.latest_ms());
    let copy = &replica.version_id;
    let mut refusal = gap.is_lasting().then(|| gap.to_string());
    for edit in gap.edits {
        match destination.edit(key.path.key, copy, edit).await {
            Err(error) if error.is_rejection => refusal = Some(error.cause),
            edited => edited?,
        }
    }
    conclude(key, version, copy, refusal).await
}

/// The destination's current version, if that is a copy of `version` and `version` is its key's
/// newest. It differs from the recorded copy if the commit of that record was delayed, so that the
/// version was sent twice.
async fn duplicate(
    key: ReplicatedKey<'_>,
    version: &StoredVersion,
    destination: &impl Destination,
) -> Result<Option<Box<Replica>>, CopyError> {
    let current = match destination.find(key.path.key, None).await {
        Ok(DestinationLookup::Version(current)) if is_duplicate(&version.value, &current) => {
            current
        }
        Err(error) if !error.is_rejection => return Err(error),
        _ => return Ok(None),
    };
    // Otherwise it could be the copy of a newer version with the same bytes.
    let is_newest = key.newest().await?.is_some_and(|it| it.value.stamp == version.value.stamp);
    Ok(is_newest.then_some(current))
}

async fn conclude(
    key: ReplicatedKey<'_>,
    version: &StoredVersion,
    copy: &str,
    refusal: Option<String>,
) -> Result<(), CopyError> {
    let Some(refusal) = refusal else {
        return Ok(key.record(version, Completed, Some(copy)).await?);
    };
    let path = key.path;
    let id = version.value.version();
    tracing::warn!("S3: the copy of {path} (version {id}) lacks some attributes: {refusal}");
    Ok(key.record(version, Failed, Some(copy)).await?)
}

/// Confirms that a version's row is durable, because a database can show a commit that a failover
/// would still undo. False if the version is gone.
async fn is_durable(key: ReplicatedKey<'_>, version: &StoredVersion) -> Result<bool, CopyError> {
    let mut row = (version.key.clone(), version.revision);
    while !key.store.catalog().confirm_durable(vec![row.clone()]).await {
        match key.version(version.value.stamp).await? {
            None => return Ok(false),
            // A newer version has moved it to another row.
            Some(moved) if moved.revision != row.1 && moved.value == version.value => {
                row = (moved.key, moved.revision);
            }
            Some(_) => return Err(CopyError::new("its last change is not durable yet")),
        }
    }
    Ok(true)
}
