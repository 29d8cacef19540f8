//! Marks versions as pending and queues them, in the commit that adds or edits them.
//!
//! Every pending version has an entry in its target's queue, or lies ahead of the scan. An entry only names its
//! version: the version's row says what is left to do. So a surplus entry is harmless, and entries need no order.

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

/// `writes` must have the change's own rows already.
pub(crate) async fn stage(
    store: &Store,
    writes: &mut Writes,
    kind: Kind,
    path: ObjectPath<'_>,
    bucket: &Bucket,
    version: &Object,
) -> Result<()> {
    let replication = bucket.replication.as_deref();
    let changed = if matches!(kind, Kind::Delete | Kind::Expiry) {
        // A version that becomes current moves to a row that the scan may have passed.
        let Some(mut promoted) = writes.staged::<Object>(&keys::object(path))? else {
            return Ok(());
        };
        if let Some(state) = promoted_state(replication, version, &promoted) {
            promoted = promoted.with_replication(state);
            writes.put(keys::object(path), &promoted)?;
        }
        Some(promoted)
    } else if let Some(state) = next_state(replication, kind, path.key, version) {
        let noncurrent = keys::version(path, version.stamp);
        let is_noncurrent = writes.staged::<Object>(&noncurrent)?.is_some();
        let version = version.with_replication(state);
        writes.put(if is_noncurrent { noncurrent } else { keys::object(path) }, &version)?;
        Some(version)
    } else {
        None
    };
    match replication.zip(changed) {
        Some((replication, version)) if replication.is_pending(path.key, &version) => {
            enqueue(store, writes, replication, path, &version).await
        }
        _ => Ok(()),
    }
}

/// A version that becomes current is sent again. At the destination it may be hidden by the copy of any newer
/// version, even one that was deleted here long ago.
fn promoted_state(
    replication: Option<&Replication>,
    deleted: &Object,
    promoted: &Object,
) -> Option<ReplicationState> {
    let destination = match replication.filter(|it| it.copy_of(deleted).is_some()) {
        Some(replication) => replication.destination,
        // Even without a configuration, so that a later one finds the change.
        None => promoted.replication.as_ref()?.destination,
    };
    Some(ReplicationState { destination, status: ReplicationStatus::Pending, copy: None })
}

/// None if the change leaves the version's state as it is.
fn next_state(
    replication: Option<&Replication>,
    kind: Kind,
    key: &str,
    version: &Object,
) -> Option<ReplicationState> {
    use ReplicationStatus::{Completed, Pending, Skipped};
    match kind {
        Kind::Put | Kind::Post | Kind::Copy | Kind::Multipart | Kind::Marker => {
            let replication = replication?;
            replication.rule_of(key, version).map(|_| replication.state(Pending, None))
        }
        Kind::ExpiryMarker => Some(replication?.state(Skipped, None)),
        // Even without a rule, so that a later one finds the edit.
        Kind::PutTags | Kind::DeleteTags | Kind::Retention | Kind::LegalHold => {
            let state = version.replication.as_deref().filter(|it| it.status == Completed)?;
            Some(ReplicationState { status: Pending, ..state.clone() })
        }
        Kind::Acl | Kind::Delete | Kind::Expiry => None,
    }
}

pub(super) async fn enqueue(
    store: &Store,
    writes: &mut Writes,
    replication: &Replication,
    path: ObjectPath<'_>,
    version: &Object,
) -> Result<()> {
    let (now, queue) = (store.now().await?, &replication.target);
    let entry = Entry {
        kind: if version.is_marker { Kind::Marker } else { Kind::Put },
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
