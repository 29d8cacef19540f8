//! Creating, changing and deleting buckets.

use dulse_shared::wire::{Code, Problem};

use crate::{
    error::{Error, Result},
    metadata::{
        access::bucket_policies::PolicyRow,
        codec,
        keys::{self, Table},
        object::{object_lock, uploads},
        recovery::restore,
        rows::{Bucket, Metering, Object, Versioning},
        store::Store,
        transaction::Transaction,
    },
};

/// The number of multipart uploads that one commit aborts. They fit even if all have the longest
/// key.
const ABORTED_PER_COMMIT: usize = 20;

pub async fn find(store: &Store, name: &str) -> Result<Bucket> {
    Ok(codec::get(store.catalog(), keys::bucket(name)).await?.ok_or(Error::NoSuchBucket)?.value)
}

/// Creates a bucket, and returns true. Returns false if the same owner already has the bucket with
/// the requested settings.
pub async fn create(store: &Store, name: &str, bucket: &Bucket) -> Result<bool> {
    create_with_policy(store, name, bucket, None).await
}

/// Like [`create`], and stores the policy whose digest `bucket` has in the same commit.
pub async fn create_with_policy(
    store: &Store,
    name: &str,
    bucket: &Bucket,
    policy: Option<&PolicyRow>,
) -> Result<bool> {
    let mut txn = store.begin();
    let existing = loop {
        if let Some(existing) = txn.get::<Bucket>(keys::bucket(name)).await? {
            break existing.value;
        }
        restore::require_finished(&mut txn).await?;
        // Objects that outlived their bucket's row must not pass to a new owner.
        for table in [Table::Objects, Table::Versions] {
            if !txn.first::<Object>(table.in_bucket(name), 1).await?.is_empty()
                && txn.get::<Bucket>(keys::bucket(name)).await?.is_none()
            {
                return Err(Error::Corrupt(format!(
                    "the row of bucket {name} is lost: run `dulse s3 rebuild`"
                )));
            }
        }
        txn.writes
            .put(keys::bucket(name), &Bucket { metering: Metering::Exact, ..bucket.clone() })?;
        if let Some(policy) = policy {
            txn.writes.put(Table::BucketPolicies.key(name), policy)?;
        }
        txn.writes.delete(Table::Usage.key(name));
        if txn.commit().await? {
            return Ok(true);
        }
    };
    if existing.owner != bucket.owner || existing.owner_generation != bucket.owner_generation {
        return Err(Error::BucketAlreadyExists);
    }
    let lacks_lock = object_lock::is_enabled(bucket) && !object_lock::is_enabled(&existing);
    let lacks_setting = bucket.settings.iter().any(|(name, xml)| {
        name != object_lock::SETTING && existing.settings.get(name) != Some(xml)
    });
    let lacks_ownership = bucket.ownership.is_some() && bucket.ownership != existing.ownership;
    if existing.acl != bucket.acl || lacks_lock || lacks_setting || lacks_ownership {
        return Err(Error::BucketAlreadyOwned);
    }
    Ok(false)
}

/// Deletes an empty bucket and aborts its multipart uploads, so that no later bucket inherits them.
pub async fn delete(store: &Store, name: &str) -> Result<()> {
    let mut txn = store.begin().anchored();
    loop {
        let bucket = txn.get::<Bucket>(keys::bucket(name)).await?.ok_or(Error::NoSuchBucket)?;
        for table in [Table::Objects, Table::Versions] {
            if !txn.first::<Object>(table.in_bucket(name), 1).await?.is_empty() {
                return Err(Error::BucketNotEmpty);
            }
        }
        let open = txn.first(Table::Uploads.in_bucket(name), ABORTED_PER_COMMIT).await?;
        let now = store.now().await?;
        for upload in &open {
            uploads::stage_abort(store, &mut txn, upload, now).await?;
        }
        let is_last = open.len() < ABORTED_PER_COMMIT;
        if is_last {
            txn.writes.delete(bucket.key);
            txn.writes.delete(Table::BucketPolicies.key(name));
            txn.writes.delete(Table::Usage.key(name));
            txn.writes.delete(keys::large_uploads(name));
        }
        if txn.commit().await? && is_last {
            return Ok(());
        }
    }
}

pub async fn edit(
    store: &Store,
    name: &str,
    change: impl Fn(&mut Bucket) -> Result<()>,
) -> Result<()> {
    edit_in(store.begin().anchored(), name, change).await
}

/// Like [`edit`], but in the caller's transaction, so that the caller decides whether the commit is
/// anchored against a rollback.
pub(crate) async fn edit_in(
    mut txn: Transaction<'_>,
    name: &str,
    change: impl Fn(&mut Bucket) -> Result<()>,
) -> Result<()> {
    loop {
        let stored = txn.get::<Bucket>(keys::bucket(name)).await?.ok_or(Error::NoSuchBucket)?;
        let mut bucket = stored.value.clone();
        change(&mut bucket)?;
        if bucket != stored.value {
            txn.writes.put(stored.key, &bucket)?;
        }
        if txn.commit().await.map_err(name_settings_limit)? {
            return Ok(());
        }
    }
}

/// A bucket's settings are one row, which must fit into a transaction.
fn name_settings_limit(error: Error) -> Error {
    match error {
        Error::Cluster(Problem { code: Code::TooLarge, .. }) => Error::Cluster(Problem::new(
            Code::TooLarge,
            "a bucket's lifecycle rules, policy and other settings must not exceed 128 KiB together",
        )),
        error => error,
    }
}

pub async fn set_versioning(store: &Store, name: &str, versioning: Versioning) -> Result<()> {
    edit(store, name, |bucket| change_versioning(bucket, versioning)).await
}

/// Sets a bucket's versioning state, unless object lock or replication forbids it. Every such
/// change to an existing bucket must go through this function.
pub fn change_versioning(bucket: &mut Bucket, versioning: Versioning) -> Result<()> {
    if versioning == Versioning::Suspended && object_lock::is_enabled(bucket) {
        return Err(Error::InvalidBucketState("object lock requires versioning to stay enabled"));
    }
    if versioning == Versioning::Suspended && bucket.replication.is_some() {
        return Err(Error::InvalidBucketState("replication requires versioning to stay enabled"));
    }
    bucket.versioning = Some(versioning);
    Ok(())
}

/// Stores one of a bucket's XML configurations, or removes it if `xml` is `None`.
pub async fn configure(store: &Store, name: &str, setting: &str, xml: Option<&str>) -> Result<()> {
    let change = |bucket: &mut Bucket| {
        if setting == object_lock::SETTING && bucket.versioning != Some(Versioning::Enabled) {
            return Err(Error::InvalidBucketState(
                "object lock requires versioning: enable it first",
            ));
        }
        match xml {
            Some(xml) => bucket.settings.insert(setting.to_owned(), xml.to_owned()),
            None => bucket.settings.remove(setting),
        };
        Ok(())
    };
    edit(store, name, change).await
}
