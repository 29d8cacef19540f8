//! The row of a bucket's policy.
//!
//! Every request reads its bucket's row, so that has only the policy's digest. Both change in one commit.

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::{
    codec::{self, RowValue},
    keys::{self, Table},
    rows::Bucket,
    store::Store,
    transaction::Transaction,
};
use crate::error::{Error, Result};

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct PolicyRow {
    /// As it was sent.
    text: String,
}

impl RowValue for PolicyRow {}

fn digest(text: &str) -> String {
    hex_simd::encode_to_string(&Sha256::digest(text)[..16], hex_simd::AsciiCase::Lower)
}

/// A bucket and its policy, from one state. A lost policy is an error: it may have denied requests.
pub(crate) async fn find(store: &Store, name: &str) -> Result<(Bucket, Option<String>)> {
    let keys = [keys::bucket(name), Table::BucketPolicies.key(name)];
    let [bucket, policy] = codec::lookup(store.catalog(), keys).await?;
    let bucket = bucket.decode::<Bucket>()?.ok_or(Error::NoSuchBucket)?.value;
    let Some(expected) = &bucket.policy_digest else { return Ok((bucket, None)) };
    match policy.decode::<PolicyRow>()?.map(|row| row.value.text) {
        Some(text) if digest(&text) == *expected => Ok((bucket, Some(text))),
        _ => Err(Error::Corrupt(format!(
            "the policy of bucket {name} is lost: its owner must set it again, or delete it"
        ))),
    }
}

/// The digest of a policy whose row has outlived its bucket's.
pub(crate) async fn surviving(txn: &mut Transaction<'_>, name: &str) -> Result<Option<String>> {
    let row = txn.get::<PolicyRow>(Table::BucketPolicies.key(name)).await?;
    Ok(row.map(|row| digest(&row.value.text)))
}

/// Replaces or deletes the policy, if `check` accepts the bucket.
pub(crate) async fn set(
    store: &Store,
    name: &str,
    text: Option<&str>,
    check: impl Fn(&Bucket) -> Result<()>,
) -> Result<()> {
    let mut txn = store.begin().anchored();
    loop {
        let stored = txn.get::<Bucket>(keys::bucket(name)).await?.ok_or(Error::NoSuchBucket)?;
        check(&stored.value)?;
        let key = Table::BucketPolicies.key(name);
        match text {
            Some(text) => txn.writes.put(key, &PolicyRow { text: text.to_owned() })?,
            None => txn.writes.delete(key),
        }
        txn.writes.put(stored.key, &Bucket { policy_digest: text.map(digest), ..stored.value })?;
        if txn.commit().await? {
            return Ok(());
        }
    }
}
