//! Finds the versions of one key that await a copy, and records what became of them.

use super::{queueing::enqueue, rules::Replication};
use crate::{
    error::Result,
    metadata::{
        codec,
        events::queue::Counts,
        history::StoredVersion,
        keys::{self, ObjectPath, Table},
        rows::{Object, ReplicationStatus},
        store::Store,
    },
};

/// One key of a replicated bucket.
#[derive(Clone, Copy)]
pub struct ReplicatedKey<'a> {
    pub store: &'a Store,
    pub replication: &'a Replication,
    pub path: ObjectPath<'a>,
}

impl ReplicatedKey<'_> {
    /// The version with this stamp, in whichever table it is.
    pub async fn version(self, stamp: u64) -> Result<Option<StoredVersion>> {
        let keys = [keys::object(self.path), keys::version(self.path, stamp)];
        let [current, noncurrent] = codec::lookup(self.store.catalog(), keys).await?;
        let mut candidates = current.decode::<Object>()?.into_iter().chain(noncurrent.decode()?);
        Ok(candidates.find(|version| version.value.stamp == stamp))
    }

    /// The current version, or else the newest delete marker.
    pub async fn newest(self) -> Result<Option<StoredVersion>> {
        let current = || codec::get(self.store.catalog(), keys::object(self.path));
        if let Some(current) = current().await? {
            return Ok(Some(current));
        }
        let noncurrent = self.store.walk(keys::versions(self.path)).page_size(1).next().await?;
        // Deleting the marker meanwhile has moved the newest version to the other table.
        Ok(current().await?.or(noncurrent))
    }

    pub async fn is_newest(self, row: &StoredVersion) -> Result<bool> {
        Ok(Table::Objects.contains(&row.key)
            || (row.value.is_marker && self.newest().await?.is_some_and(|it| it.key == row.key)))
    }

    /// The stamps of the pending versions that are newer than every copied one, oldest first, and the stamp of
    /// the newest copied one.
    pub async fn unsent(self) -> Result<(Vec<u64>, Option<u64>)> {
        /// Usually the previous version has a copy.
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
            // Only once the newest is deleted can an older one move to the other table, unseen.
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

    /// Records the outcome for a version as it was `sent`. If it was edited since, it stays pending.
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
            // An import, a rebuild or an edit can queue a version beneath one that was sent.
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
            // It may have been sent for a newer version's entry, and have none of its own.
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

    /// A pending version is queued: for the tags and locks of `copy`, or else for a new copy. Returns false if the
    /// version has changed.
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
