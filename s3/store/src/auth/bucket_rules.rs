//! A bucket together with its parsed policy. Policies are cached by their digest, so a cached
//! policy is stale only if the store's dialect has changed.

use std::{collections::HashMap, sync::Arc};

use dulse_shared::clock::BootTime;
use parking_lot::Mutex;

use super::{policy::document::Policy, principals::Principal};
use crate::{
    error::{Error, Result},
    metadata::{
        access::{bucket_policies, identity::Dialect},
        bucket_scope::BucketId,
        dialect,
        rows::Bucket,
        store::Store,
    },
};

const MAX_CACHED: usize = 1_000;

#[derive(Clone, Debug, Default)]
pub struct BucketRules {
    pub bucket: Bucket,
    pub policy: Option<Arc<Policy>>,
}

impl BucketRules {
    /// Returns the rules of a bucket that `creator` is about to create: it is the owner, and there
    /// is no policy.
    pub fn of_new_bucket(creator: &Principal) -> Self {
        let owner = creator.user_name().unwrap_or_default().to_owned();
        Self {
            bucket: Bucket { owner, owner_generation: creator.generation(), ..Bucket::default() },
            policy: None,
        }
    }

    /// Whether the bucket has a policy in MinIO's dialect that applies to this principal, which
    /// must be anonymous.
    pub fn has_minio_policy_for(&self, principal: &Principal) -> bool {
        principal.credential().is_none()
            && self.policy.as_ref().is_some_and(|policy| policy.dialect == Dialect::Minio)
    }
}

#[derive(Clone)]
struct Cached {
    policy: Arc<Policy>,
    dialect_read_at: BootTime,
}

#[derive(Default)]
pub struct PolicyCache(Mutex<HashMap<String, Cached>>);

impl PolicyCache {
    /// Returns the bucket together with its parsed policy. On a cache miss, the result may contain
    /// a later state of the same bucket.
    pub async fn rules(&self, store: &Store, name: &str, bucket: Bucket) -> Result<BucketRules> {
        let Some(digest) = &bucket.policy_digest else {
            return Ok(BucketRules { bucket, policy: None });
        };
        let cached = self.0.lock().get(digest).cloned();
        match cached {
            Some(cached) if store.clock.since(cached.dialect_read_at) < dialect::MAX_CACHE_AGE => {
                Ok(BucketRules { bucket, policy: Some(cached.policy) })
            }
            stale => Box::pin(self.refresh(store, name, bucket, stale)).await,
        }
    }

    async fn refresh(
        &self,
        store: &Store,
        name: &str,
        bucket: Bucket,
        stale: Option<Cached>,
    ) -> Result<BucketRules> {
        let dialect_read_at = store.clock.boot();
        let dialect = dialect::read(store).await?;
        let rules = match stale.filter(|cached| cached.policy.dialect == dialect) {
            Some(cached) => BucketRules { bucket, policy: Some(cached.policy) },
            None => {
                let rules = load(store, name, dialect).await?;
                BucketId::of(&bucket).check(&rules.bucket)?;
                rules
            }
        };
        if let (Some(digest), Some(policy)) = (&rules.bucket.policy_digest, &rules.policy) {
            let mut cache = self.0.lock();
            if cache.len() >= MAX_CACHED && !cache.contains_key(digest) {
                cache.clear();
            }
            cache.insert(digest.clone(), Cached { policy: policy.clone(), dialect_read_at });
        }
        Ok(rules)
    }
}

async fn load(store: &Store, name: &str, dialect: Dialect) -> Result<BucketRules> {
    let (bucket, row) = bucket_policies::find(store, name).await?;
    let Some(row) = row else { return Ok(BucketRules { bucket, policy: None }) };
    let policy = Policy::for_bucket_in(&row.text, name, dialect)
        .map_err(|cause| Error::Corrupt(format!("invalid policy of bucket {name}: {cause}")))?;
    Ok(BucketRules { bucket, policy: Some(Arc::new(policy.bound_to(row.bindings))) })
}
