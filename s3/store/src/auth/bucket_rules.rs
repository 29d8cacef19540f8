//! A bucket together with its parsed policy. Policies are cached by their digest, so none is ever stale.

use std::{collections::HashMap, sync::Arc};

use parking_lot::Mutex;

use super::{policy::document::Policy, principals::Principal};
use crate::{
    error::{Error, Result},
    metadata::{bucket_policies, bucket_scope::BucketId, rows::Bucket, store::Store},
};

const MAX_CACHED: usize = 1_000;

#[derive(Clone, Debug, Default)]
pub struct BucketRules {
    pub bucket: Bucket,
    pub policy: Option<Arc<Policy>>,
}

impl BucketRules {
    /// Of a bucket that the principal is about to create.
    pub fn of_new_bucket(creator: &Principal) -> Self {
        let owner = creator.user_name().unwrap_or_default().to_owned();
        Self {
            bucket: Bucket { owner, owner_generation: creator.generation(), ..Bucket::default() },
            policy: None,
        }
    }
}

#[derive(Default)]
pub struct PolicyCache(Mutex<HashMap<String, Arc<Policy>>>);

impl PolicyCache {
    /// If the policy has to be read, the result may have a later state of the same bucket.
    pub async fn rules(&self, store: &Store, name: &str, bucket: Bucket) -> Result<BucketRules> {
        let Some(digest) = &bucket.policy_digest else {
            return Ok(BucketRules { bucket, policy: None });
        };
        let policy = self.0.lock().get(digest).cloned();
        match policy {
            Some(_) => Ok(BucketRules { bucket, policy }),
            None => {
                let rules = Box::pin(self.load(store, name)).await?;
                BucketId::of(&bucket).check(&rules.bucket).map(|()| rules)
            }
        }
    }

    async fn load(&self, store: &Store, name: &str) -> Result<BucketRules> {
        let (bucket, row) = bucket_policies::find(store, name).await?;
        let policy = row
            .map(|row| {
                Policy::for_bucket(&row.text, name).map(|it| Arc::new(it.bound_to(row.bindings)))
            })
            .transpose();
        let policy = policy
            .map_err(|cause| Error::Corrupt(format!("invalid policy of bucket {name}: {cause}")))?;
        if let Some(entry) = bucket.policy_digest.clone().zip(policy.clone()) {
            let mut cache = self.0.lock();
            if cache.len() >= MAX_CACHED {
                cache.clear();
            }
            cache.extend([entry]);
        }
        Ok(BucketRules { bucket, policy })
    }
}
