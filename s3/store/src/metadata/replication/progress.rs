//! Finds the versions of one object key that await replication, and records the outcome for each.

use super::{queueing::enqueue, rules::Replication};
use crate::{
    error::Result,
    metadata::{
        codec,
        events::queue::Counts,
        keys::{self, ObjectPath, Table},
        object::history::StoredVersion,
        rows::{Object, ReplicationStatus},
        store::Store,
    },
};

/// One object key in a replicated bucket.
#[derive(Clone, Copy)]
pub struct ReplicatedKey<'a> {
    pub store: &'a Store,
    pub replication: &'a Replication,
    pub path: ObjectPath<'a>,
}

impl ReplicatedKey<'_> {
    /// Reads the version with this stamp, whether it is current or not.
    pub async fn version(self, stamp: u64) -> Result<Option<StoredVersion>> {
        let keys = [keys::object(self.path), keys::version(self.path, stamp)];
        let [current, noncurrent] = codec::lookup(self.store.catalog(), keys).await?;
        let mut candidates = current.decode::<Object>()?.into_iter().chain(noncurrent.decode()?);
        Ok(candidates.find(|version| version.value.stamp == stamp))
    }

    /// Reads the key's current version, or else its newest delete marker.
    pub async fn newest(self) -> Result<Option<StoredVersion>> {
        let current = || codec::get(self.store.catalog(), keys::object(self.path));
        if let Some(current) = current().await? {
            return Ok(Some(current));
        }
        let noncurrent = self.store.walk(keys::versions(self.path)).page_size(1).next().await?;
        // Check again: if the marker was deleted meanwhile, the newest version has moved to the
        // objects table.
        Ok(current().await?.or(noncurrent))
    }

    pub async fn is_newest(self, row: &StoredVersion) -> Result<bool> {
        Ok(Table::Objects.contains(&row.key)
            || (row.value.is_marker && self.newest().await?.is_some_and(|it| it.key == row.key)))
    }

    /// Returns the stamps of the pending versions that are newer than every replicated one, oldest
    /// first. Also returns the stamp of the newest replicated version, if any.
    pub async fn unsent(self) -> Result<(Vec<u64>, Option<u64>)> {
        /// The page size of the search. It is small because the previous version has usually been
        /// replicated.
        const PAGE_ROWS: usize = 16;
        while let Some(newest) = self.newest().await? {
            let newest_stamp = newest.value.stamp;
            let mut older = (self.store.walk(keys::versions(self.path)))
                .starting_at(keys::version(self.path, newest_stamp) + "\0")
                .page_size(PAGE_ROWS);
            let mut next = Some(newest);
            let mut stamps = Vec::new();
            while let Some(version) = next.take_if(|it| self.copy_of(it).is_none()) {
                if self.is_pending(&version) {
                    stamps.push(version.value.stamp);
                }
                next = older.next().await?;
            }
            // Retry if the newest version was deleted: only then can an older one have moved to the
            // objects table unseen.
            if self.version(newest_stamp).await?.is_some() {
                stamps.reverse();
                return Ok((stamps, next.map(|copied| copied.value.stamp)));
            }
        }
        Ok((Vec::new(), None))
    }

    pub fn is_pending(self, version: &StoredVersion) -> bool {
        self.replication.is_pending(self.path.key, &version.value)
    }

    pub fn copy_of(self, version: &StoredVersion) -> Option<&str> {
        self.replication.copy_of(&version.value)
    }

    /// Records the outcome of replicating a version, which was in the state `sent`. If it was
    /// edited since, it stays pending.
    pub async fn record(
        self,
        sent: &StoredVersion,
        status: ReplicationStatus,
        copy: Option<&str>,
    ) -> Result<()> {
        let mut txn = self.store.begin();
        let mut found = Some(sent.clone());
        // Another sender may have recorded its own outcome.
        let is_open =
            |it: &StoredVersion| self.is_pending(it) && self.copy_of(it) == self.copy_of(sent);
        while let Some(version) = found.filter(is_open) {
            let is_edited = version.value.metadata != sent.value.metadata;
            let status = if is_edited { ReplicationStatus::Pending } else { status };
            // An import, a rebuild or an edit can queue a version that is older than one already
            // sent.
            let is_late = !version.value.is_marker && self.replication.has_state(&version.value);
            if status == ReplicationStatus::Failed
                || (status == ReplicationStatus::Skipped && is_late)
            {
                Counts { dropped: 1, ..Counts::default() }
                    .record(&mut txn.writes, &self.replication.target);
            }
            txn.require(&version);
            let state = self.replication.state(status, copy);
            txn.writes.put(version.key, &version.value.with_replication(state))?;
            // Queue the version again: it may have been sent because of a newer version's entry,
            // and have none of its own.
            if is_edited {
                enqueue(self.store, &mut txn.writes, self.replication, self.path, &version.value)
                    .await?;
            }
            if txn.commit().await? {
                break;
            }
            found = self.version(sent.value.stamp).await?;
        }
        Ok(())
    }

    /// Sets a version's replication state. A pending version is also queued, either to update the
    /// tags and locks of `copy` or for a new copy. Returns false if the version has changed since
    /// it was read.
    pub async fn set_state(
        self,
        version: &StoredVersion,
        status: ReplicationStatus,
        copy: Option<&str>,
    ) -> Result<bool> {
        let mut txn = self.store.begin();
        txn.require(version);
        let state = self.replication.state(status, copy);
        txn.writes.put(version.key.clone(), &version.value.with_replication(state))?;
        if status == ReplicationStatus::Pending {
            enqueue(self.store, &mut txn.writes, self.replication, self.path, &version.value)
                .await?;
        }
        txn.commit().await
    }
}
