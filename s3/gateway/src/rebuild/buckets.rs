//! Recreates the buckets that a rebuild restores objects into. Their versioning and object lock are
//! inferred from their objects.

use std::collections::BTreeSet;

use dulse_s3_store::{
    error::Result,
    metadata::{
        access::{acl::PublicAccessBlock, bucket_policies},
        keys::{self, ObjectPath, Table},
        object::object_lock,
        rows::{Bucket, Object, Versioning},
        store::Store,
        transaction::Transaction,
    },
};

/// The bucket settings that an object requires. Each variant includes those before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum RequiredSettings {
    Nothing,
    Versioning,
    ObjectLock,
}

impl RequiredSettings {
    pub(super) fn of(object: &Object) -> Self {
        if object_lock::is_used_by(&object.metadata) {
            Self::ObjectLock
        } else if object.is_versioned {
            Self::Versioning
        } else {
            Self::Nothing
        }
    }
}

/// Ensures that a bucket exists with the settings in `needs`, and returns whether it had to be
/// created. A created bucket has no owner, so only access keys with an explicit permission can use
/// it.
pub(super) async fn ensure(store: &Store, name: &str, needs: RequiredSettings) -> Result<bool> {
    let created_ms = store.now().await?.latest_ms();
    let mut txn = store.begin();
    loop {
        let existing = txn.get::<Bucket>(keys::bucket(name)).await?.map(|row| row.value);
        let (mut bucket, needs) = match existing.clone() {
            Some(bucket) => (bucket, needs),
            None => (
                Bucket { created_ms, ..protections(store, &mut txn, name).await? },
                needs.max(needs_of_rows(store, name).await?),
            ),
        };
        if needs >= RequiredSettings::Versioning {
            bucket.versioning.get_or_insert(Versioning::Enabled);
        }
        if needs == RequiredSettings::ObjectLock && !object_lock::is_enabled(&bucket) {
            object_lock::enable(&mut bucket);
        }
        txn.writes.put(keys::bucket(name), &bucket)?;
        if existing == Some(bucket) || txn.commit().await? {
            return Ok(existing.is_none());
        }
    }
}

/// Access settings for a recreated bucket that make it no more open than the lost one, as far as
/// its surviving rows show. Public access is blocked, because their ACLs and policy may have been
/// overridden by settings that are lost.
async fn protections(store: &Store, txn: &mut Transaction<'_>, name: &str) -> Result<Bucket> {
    let policy_digest = bucket_policies::surviving(txn, name).await?;
    let mut has_survivors = policy_digest.is_some();
    for table in [Table::Objects, Table::Versions] {
        has_survivors |= store.walk(table.in_bucket(name)).page_size(1).peek().await?.is_some();
    }
    let block = PublicAccessBlock {
        ignore_public_acls: true,
        restrict_public_buckets: true,
        ..PublicAccessBlock::default()
    };
    Ok(Bucket {
        policy_digest,
        public_access_block: has_survivors.then_some(block),
        ..Bucket::default()
    })
}

/// The bucket settings required by the object rows that survived the loss of their bucket's row.
async fn needs_of_rows(store: &Store, name: &str) -> Result<RequiredSettings> {
    let mut needs = RequiredSettings::Nothing;
    for (table, least) in [
        (Table::Objects, RequiredSettings::Nothing),
        (Table::Versions, RequiredSettings::Versioning),
    ] {
        let mut walk = store.walk(table.in_bucket(name));
        while needs < RequiredSettings::ObjectLock
            && let Some(row) = walk.next::<Object>().await?
        {
            needs = needs.max(least).max(RequiredSettings::of(&row.value));
        }
    }
    Ok(needs)
}

/// Creates the buckets that object rows name but whose own rows were lost, and returns their names.
pub(super) async fn restore_lost(store: &Store) -> Result<BTreeSet<String>> {
    let mut created = BTreeSet::new();
    for (table, needs) in [
        (Table::Objects, RequiredSettings::Nothing),
        (Table::Versions, RequiredSettings::Versioning),
    ] {
        let mut from = String::new();
        while let Some((key, _)) =
            store.walk(table.prefix()).starting_at(from).page_size(1).next_row().await?
        {
            let name = ObjectPath::of_row(&key).bucket;
            created.extend(ensure(store, name, needs).await?.then(|| name.to_owned()));
            from = dulse_shared::wire::behind_all(&table.in_bucket(name)).unwrap_or_default();
        }
    }
    Ok(created)
}
