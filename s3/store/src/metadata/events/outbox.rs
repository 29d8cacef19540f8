//! Adds a change's events to the commit that makes the change.
//!
//! The commit is conditional on the bucket's row, which has the rules, and on the object key's slot
//! row, which has the last sequence number. So each commit for a key gets a greater number than the
//! one before, whatever the clocks say.

use serde::{Deserialize, Serialize};

use super::{
    entry::{Entry, Requester},
    kind::{Dialect, Kind},
    listeners,
    queue::Counts,
    rules::Rule,
    targets::{DEFAULT_MAX_BACKLOG, Target},
};
use crate::{
    error::{Error, Result},
    metadata::{
        codec::{self, RowValue},
        keys::{self, ObjectPath, Table},
        object::history::{History, StoredVersion},
        replication::queueing,
        rows::{Bucket, Object, ReplicationStatus},
        store::Store,
        transaction::Transaction,
    },
};

/// The maximum size of the object metadata in an event. Eight entries must fit in a commit,
/// together with two rows of their object.
const MAX_METADATA_BYTES: usize = 4 << 10;

/// The row that holds the last event sequence number for all object keys that hash to it.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct SequenceSlot {
    last: u64,
}

impl RowValue for SequenceSlot {
    const NEWEST_FORMAT: u32 = 3;
}

#[derive(Clone, Copy)]
pub struct Change<'a> {
    pub kind: Kind,
    pub path: ObjectPath<'a>,
    /// The bucket's row, in the state that the commit is conditional on.
    pub bucket: &'a Bucket,
    /// The version that is added, changed or removed, as it is stored.
    pub version: &'a Object,
}

impl<'a> Change<'a> {
    pub fn new(kind: Kind, history: &'a History<'_>, version: &'a Object) -> Self {
        Self { kind, path: history.path, bucket: &history.bucket, version }
    }

    fn rules(self) -> Vec<&'a Rule> {
        let rules = self.bucket.notifications.iter().chain(&self.bucket.listeners);
        let mut matching: Vec<&Rule> = Vec::new();
        for rule in rules.filter(|rule| rule.matches(self.kind, self.path.key)) {
            // Add at most one entry per queue: rules from an earlier release can overlap once their
            // filters are URL-decoded.
            if matching.iter().all(|earlier| earlier.queue != rule.queue) {
                matching.push(rule);
            }
        }
        matching
    }

    fn entry(self, rule: &Rule, mut by: Requester, time_ms: u64) -> Entry {
        let metadata = &self.version.metadata;
        let has_metadata = rule.dialect == Dialect::Minio
            && !self.kind.is_removal()
            && serde_json::to_vec(metadata).is_ok_and(|json| json.len() <= MAX_METADATA_BYTES);
        if rule.dialect == Dialect::Aws {
            by.endpoint.clear();
            by.user_agent.clear();
        }
        Entry {
            kind: self.kind,
            dialect: rule.dialect,
            rule: rule.id.clone(),
            time_ms,
            bucket: self.path.bucket.to_owned(),
            owner: self.bucket.owner.clone(),
            key: self.path.key.to_owned(),
            version: self.bucket.versioning.map(|_| self.version.version()),
            size: self.version.size,
            etag: self.version.etag.clone(),
            metadata: has_metadata.then(|| metadata.clone()),
            by,
        }
    }
}

/// Adds a change's events and replication entries to its transaction. Call it last before the
/// commit, so that the sequence slot that it reads is unlikely to change in between.
pub async fn stage(store: &Store, txn: &mut Transaction<'_>, change: Change<'_>) -> Result<()> {
    let Change { kind, path, bucket, version } = change;
    if bucket.replication.is_some() || version.replication.is_some() {
        Box::pin(queueing::stage(store, &mut txn.writes, kind, path, bucket, version)).await?;
    }
    stage_events(store, txn, change).await
}

/// Like [`stage`], for the permanent deletion of several versions of one key. Each gets its own
/// events, in the given order.
pub(crate) async fn stage_removals(
    store: &Store,
    txn: &mut Transaction<'_>,
    kind: Kind,
    history: &History<'_>,
    versions: &[&StoredVersion],
) -> Result<()> {
    let History { path, bucket, .. } = history;
    // One replication entry has the whole key compared. A pending delete marker needs that entry
    // even if the current version stays, so prefer to name one.
    let pending_marker = versions.iter().find(|version| {
        let status = bucket.replication_status(path.key, &version.value);
        version.value.is_marker && status == Some(ReplicationStatus::Pending)
    });
    if let Some(named) = pending_marker.or(versions.first()) {
        queueing::stage(store, &mut txn.writes, kind, *path, bucket, &named.value).await?;
    }
    for version in versions {
        stage_events(store, txn, Change::new(kind, history, &version.value)).await?;
    }
    Ok(())
}

async fn stage_events(store: &Store, txn: &mut Transaction<'_>, change: Change<'_>) -> Result<()> {
    let rules = change.rules();
    if rules.is_empty() {
        return Ok(());
    }
    // Boxed to keep the future of a write without events small.
    Box::pin(enqueue(store, txn, change, rules)).await
}

/// Refuses an upload before its body is stored, if a full event queue would refuse its commit. Also
/// notes whether the bucket's next upload should prefetch its sequence slot.
pub(crate) async fn check_queue_capacity(store: &Store, change: Change<'_>) -> Result<()> {
    let rules = change.rules();
    store.subscribed_buckets.observe(change.path.bucket, !rules.is_empty());
    for rule in rules {
        Box::pin(take_queue_capacity(store, &rule.queue, 0, 0)).await?;
    }
    Ok(())
}

async fn enqueue(
    store: &Store,
    txn: &mut Transaction<'_>,
    change: Change<'_>,
    rules: Vec<&Rule>,
) -> Result<()> {
    let mut admitted = Vec::new();
    for rule in rules {
        let [staged] = txn.writes.added(&keys::event_counts(&rule.queue));
        if take_queue_capacity(store, &rule.queue, staged.unsigned_abs(), 1).await? {
            admitted.push(rule)
        } else {
            Counts { dropped: 1, ..Counts::default() }.record(&mut txn.writes, &rule.queue)
        }
    }
    if admitted.is_empty() {
        return Ok(());
    }
    let hash = keys::hash_of(change.path);
    let slot = match txn.writes.staged::<SequenceSlot>(&keys::slot(hash))? {
        Some(staged) => Some(staged),
        None => txn.get::<SequenceSlot>(keys::slot(hash)).await?.map(|slot| slot.value),
    };
    let now = store.now().await?;
    let sequence = slot.map_or(0, |slot| slot.last).saturating_add(1).max(now.stamp());
    txn.writes.put(keys::slot(hash), &SequenceSlot { last: sequence })?;
    for rule in admitted {
        let by = store.requester.as_deref().cloned().unwrap_or_default();
        let entry = change.entry(rule, by, now.latest_ms());
        txn.writes.put(keys::event(&rule.queue, sequence, hash), &entry)?;
        Counts { queued: 1, ..Counts::default() }.record(&mut txn.writes, &rule.queue);
    }
    Ok(())
}

/// Returns whether a queue has free capacity. If so, `entries` of it, which is 0 or 1, are counted
/// as used. `staged` is the number of entries that the same commit already adds.
async fn take_queue_capacity(
    store: &Store,
    queue: &str,
    staged: u64,
    entries: u64,
) -> Result<bool> {
    let now = store.clock.boot();
    if store.queue_capacity.take(queue, entries, now) {
        return Ok(true);
    }
    let room = read_queue_capacity(store, queue, staged).await?;
    store.queue_capacity.set(queue, room.saturating_sub(entries), now);
    Ok(room > 0)
}

async fn read_queue_capacity(store: &Store, queue: &str, staged: u64) -> Result<u64> {
    let keys = [Table::Targets.key(queue), keys::event_counts(queue)];
    let [target, counter] = codec::lookup(store.catalog(), keys).await?;
    let backlog = Counts::of_counter(counter.row.as_ref()).backlog().saturating_add(staged);
    if queue.starts_with(keys::LISTENER) {
        return Ok(listeners::MAX_BACKLOG.saturating_sub(backlog));
    }
    // A target whose row is lost must not stop uploads. Its events wait until it is added again.
    let Ok(Some(target)) = target.decode::<Target>() else {
        return Ok(DEFAULT_MAX_BACKLOG.saturating_sub(backlog));
    };
    let Target { settings, paused_by, .. } = target.value;
    match settings.max_backlog.saturating_sub(backlog) {
        0 if settings.refuses_when_full && paused_by.is_none() => Err(Error::QueueFull),
        room => Ok(room),
    }
}
