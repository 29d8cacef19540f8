//! Iterates over the keys of a target in a backup, in order.

use dulse_catalog::Item;
use dulse_s3_store::{
    error::{Error, Result},
    metadata::{
        bucket::buckets,
        keys::{self, ObjectPath, Table},
        rows::Object,
        store::Store,
        walk::Walk,
    },
};

use super::request::{KeyScope, ObjectTarget};
use crate::gateway::Gateway;

/// What a backup has of a target.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Presence {
    /// It has the bucket, and a current version if the target is a key or a prefix.
    Current,
    /// It has data of the target only behind delete markers.
    Deleted,
    Absent,
}

pub async fn presence(backup: &Gateway, target: &ObjectTarget) -> Result<Presence, String> {
    find(backup.store(), target).await.map_err(|error| error.to_string())
}

async fn find(store: &Store, target: &ObjectTarget) -> Result<Presence> {
    match buckets::find(store, &target.bucket).await {
        Err(Error::NoSuchBucket) => return Ok(Presence::Absent),
        found => found?,
    };
    if target.scope == KeyScope::Bucket
        || BackupKeys::current(store, target).next().await?.is_some()
    {
        return Ok(Presence::Current);
    }
    let mut keys = BackupKeys::all(store, target);
    while let Some((_, versions)) = keys.next().await? {
        if versions.iter().any(|version| !version.is_marker) {
            return Ok(Presence::Deleted);
        }
    }
    Ok(Presence::Absent)
}

pub(super) struct BackupKeys<'a> {
    /// The current versions, and then the noncurrent ones if they are wanted.
    tables: Vec<Walk<'a>>,
}

impl<'a> BackupKeys<'a> {
    /// Yields only current versions.
    fn current(backup: &'a Store, target: &ObjectTarget) -> Self {
        let first = Table::Objects.in_bucket(&target.bucket) + target.scope.text();
        let walk = match target.scope {
            KeyScope::Key(_) => backup.walk(first.clone()).ending_before(first + "\0"),
            KeyScope::Bucket | KeyScope::Prefix(_) => backup.walk(first),
        };
        Self { tables: vec![walk] }
    }

    /// Yields all versions and delete markers.
    pub(super) fn all(backup: &'a Store, target: &ObjectTarget) -> Self {
        let bucket = &target.bucket;
        let noncurrent = match &target.scope {
            KeyScope::Key(key) => keys::versions(ObjectPath { bucket, key }),
            scope => Table::Versions.in_bucket(bucket) + scope.text(),
        };
        let mut all = Self::current(backup, target);
        all.tables.push(backup.walk(noncurrent));
        all
    }

    /// The next key and its versions, newest first.
    pub(super) async fn next(&mut self) -> Result<Option<(String, Vec<Object>)>> {
        let mut heads = Vec::new();
        for table in &mut self.tables {
            heads.extend(next_key(table).await?);
        }
        let Some(key) = heads.into_iter().min() else { return Ok(None) };
        let mut versions = Vec::new();
        for table in &mut self.tables {
            while next_key(table).await?.as_ref() == Some(&key) {
                versions.extend(table.next::<Object>().await?.map(|row| row.value));
            }
        }
        Ok(Some((key, versions)))
    }
}

async fn next_key(table: &mut Walk<'_>) -> Result<Option<String>> {
    Ok(match table.peek().await? {
        Some(Item::Row(key, _)) => Some(ObjectPath::of_row(key).key.to_owned()),
        Some(Item::Prefix(_)) | None => None,
    })
}
