//! The row that stores a bucket's policy.
//!
//! Every request reads its bucket's row, so that row holds only the policy's digest. Both rows
//! change in one commit.

use serde::{Deserialize, Serialize};

use super::generations::{self, PrincipalBindings};
use crate::{
    error::{Error, Result},
    metadata::{
        codec::{self, RowValue},
        keys::{self, Table},
        rows::Bucket,
        store::Store,
        transaction::Transaction,
    },
    protocol::sha256::Sha256,
};

#[derive(PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PolicyRow {
    /// The policy document as the client sent it.
    pub text: String,
    /// The principal generation that each name in the policy refers to. It needs row format 5.
    #[serde(default, skip_serializing_if = "PrincipalBindings::is_empty")]
    pub bindings: PrincipalBindings,
}

impl RowValue for PolicyRow {
    const NEWEST_FORMAT: u32 = generations::FORMAT;

    fn format(&self) -> u32 {
        if self.bindings.is_empty() { 1 } else { generations::FORMAT }
    }
}

fn digest(row: &PolicyRow) -> String {
    let mut hash = Sha256::of(&row.text);
    for (name, generation) in &row.bindings.0 {
        hash.update(format!("\0{name}\0{generation}"));
    }
    hex_simd::encode_to_string(&hash.finish().as_ref()[..16], hex_simd::AsciiCase::Lower)
}

/// Reads a bucket and its policy from one catalog state. A lost policy is an error, because it may
/// have denied requests.
pub async fn find(store: &Store, name: &str) -> Result<(Bucket, Option<PolicyRow>)> {
    let keys = [keys::bucket(name), Table::BucketPolicies.key(name)];
    let [bucket, policy] = codec::lookup(store.catalog(), keys).await?;
    let bucket = bucket.decode::<Bucket>()?.ok_or(Error::NoSuchBucket)?.value;
    let Some(expected) = &bucket.policy_digest else { return Ok((bucket, None)) };
    match policy.decode::<PolicyRow>()?.map(|row| row.value) {
        Some(row) if digest(&row) == *expected => Ok((bucket, Some(row))),
        _ => Err(Error::Corrupt(format!(
            "the policy of bucket {name} is lost: its owner must set it again, or delete it"
        ))),
    }
}

/// Returns the digest of a bucket's policy row, if that exists, for restoring a bucket whose own
/// row was lost.
pub async fn surviving(txn: &mut Transaction<'_>, name: &str) -> Result<Option<String>> {
    let row = txn.get::<PolicyRow>(Table::BucketPolicies.key(name)).await?;
    Ok(row.map(|row| digest(&row.value)))
}

/// Replaces a bucket's policy, or deletes it if `policy` is `None`. Fails if `check` rejects the
/// bucket.
pub async fn set(
    store: &Store,
    name: &str,
    policy: Option<&PolicyRow>,
    check: impl Fn(&Bucket) -> Result<()>,
) -> Result<()> {
    let mut txn = store.begin().anchored();
    loop {
        let stored = txn.get::<Bucket>(keys::bucket(name)).await?.ok_or(Error::NoSuchBucket)?;
        check(&stored.value)?;
        let key = Table::BucketPolicies.key(name);
        match policy {
            Some(row) => txn.writes.put(key, row)?,
            None => txn.writes.delete(key),
        }
        txn.writes
            .put(stored.key, &Bucket { policy_digest: policy.map(digest), ..stored.value })?;
        if txn.commit().await? {
            return Ok(());
        }
    }
}
