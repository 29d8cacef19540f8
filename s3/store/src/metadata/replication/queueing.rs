//! Marks versions as pending replication and queues them, in the commit that adds or edits them.
//!
//! Every pending version has an entry in its target's queue, or has not been reached by the scan
//! yet. An entry only names its version, whose row says what is left to do. So a surplus entry is
//! harmless, and entries need no order.
//!
//! A permanent deletion leaves no row behind. Its entry asks for a comparison of the key with the
//! destination.

use super::rules::Replication;
use crate::{
    error::Result,
    metadata::{
        events::{
            entry::{Entry, Requester},
            kind::{Dialect, Kind},
            queue::Counts,
        },
        keys::{self, ObjectPath},
        rows::{Bucket, Object, ReplicationState, ReplicationStatus},
        store::Store,
        transaction::Writes,
    },
};

/// The event kind of a queue entry that asks to compare a whole key with the destination, whatever
/// version it names. A sender of the previous release just acknowledges it.
pub const COMPARISON: Kind = Kind::Delete;

/// Adds a change's replication state and queue entry to `writes`, which must already contain the
/// change's own rows.
pub async fn stage(
    store: &Store,
    writes: &mut Writes,
    kind: Kind,
    path: ObjectPath<'_>,
    bucket: &Bucket,
    version: &Object,
) -> Result<()> {
    let replication = bucket.replication.as_deref();
    if let Some(replication) = replication.filter(|it| it.rule_for(path.key).is_some())
        && kind == Kind::Delete
        // Also if a pending delete marker is removed, which the destination would otherwise never
        // learn of.
        && (writes.changes(&keys::object(path))
            || (version.is_marker && replication.is_pending(path.key, version)))
    {
        return enqueue_as(store, writes, replication, path, version, COMPARISON).await;
    }
    let Some(state) = next_state(replication, kind, path.key, version) else { return Ok(()) };
    let noncurrent = keys::version(path, version.stamp);
    let version = version.with_replication(state);
    let is_noncurrent = writes.staged::<Object>(&noncurrent)?.is_some();
    writes.put(if is_noncurrent { noncurrent } else { keys::object(path) }, &version)?;
    match replication.filter(|it| it.is_pending(path.key, &version)) {
        Some(replication) => enqueue(store, writes, replication, path, &version).await,
        None => Ok(()),
    }
}

/// Returns a version's replication state after a change of this kind, or `None` if the state stays
/// as it is.
fn next_state(
    replication: Option<&Replication>,
    kind: Kind,
    key: &str,
    version: &Object,
) -> Option<ReplicationState> {
    use ReplicationStatus::{Failed, Pending, Skipped};
    match kind {
        Kind::Put | Kind::Post | Kind::Copy | Kind::Multipart | Kind::Marker => {
            let replication = replication?;
            replication.rule_of(key, version).map(|_| replication.state(Pending, None))
        }
        Kind::ExpiryMarker => Some(replication?.state(Skipped, None)),
        // Mark the version as pending even without a rule, so that a later rule finds the edit.
        Kind::PutTags | Kind::DeleteTags | Kind::Retention | Kind::LegalHold => {
            let state = version.replication.as_deref().filter(|it| it.status != Pending);
            let state = state.filter(|it| it.status != Failed || it.copy.is_some())?;
            Some(ReplicationState { status: Pending, ..state.clone() })
        }
        Kind::Acl | Kind::Delete | Kind::Expiry => None,
    }
}

pub async fn enqueue(
    store: &Store,
    writes: &mut Writes,
    replication: &Replication,
    path: ObjectPath<'_>,
    version: &Object,
) -> Result<()> {
    let kind = if version.is_marker { Kind::Marker } else { Kind::Put };
    enqueue_as(store, writes, replication, path, version, kind).await
}

pub async fn enqueue_as(
    store: &Store,
    writes: &mut Writes,
    replication: &Replication,
    path: ObjectPath<'_>,
    version: &Object,
    kind: Kind,
) -> Result<()> {
    let now = store.now().await?;
    let queue = &replication.target;
    let entry = Entry {
        kind,
        dialect: Dialect::Aws,
        rule: String::new(),
        time_ms: now.latest_ms(),
        bucket: path.bucket.to_owned(),
        owner: String::new(),
        key: path.key.to_owned(),
        version: Some(version.version()),
        size: version.size,
        etag: String::new(),
        metadata: None,
        by: Requester::default(),
    };
    writes.put(keys::unordered_event(queue, now.stamp(), path, store.random()), &entry)?;
    Counts { queued: 1, ..Counts::default() }.record(writes, queue);
    Ok(())
}
