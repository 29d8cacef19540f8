//! Resolves access keys to identities, through a short-lived cache.

use std::{collections::HashMap, sync::Arc, time::Duration};

use dulse_shared::clock::BootTime;
use parking_lot::Mutex;

use crate::{
    error::{Error, Result},
    metadata::{
        access_keys::{self, ALL_BUCKETS, Identity, Keys, Permission},
        store::Store,
    },
};

/// A changed or deleted key keeps working for this long.
const CACHE_TTL: Duration = Duration::from_secs(5);
const MAX_CACHED: usize = 1_000;

#[derive(Clone, Debug)]
pub(crate) enum Principal {
    Anonymous,
    Key { access_key: String, identity: Arc<Identity> },
}

impl Principal {
    pub(crate) fn access_key(&self) -> Option<&str> {
        match self {
            Self::Anonymous => None,
            Self::Key { access_key, .. } => Some(access_key),
        }
    }
}

pub(crate) struct Identities {
    /// A key with every permission from this gateway's own configuration.
    configured: Option<Keys>,
    cache: Mutex<HashMap<String, (BootTime, Arc<Identity>)>>,
}

impl Identities {
    pub(crate) fn new(configured: Option<Keys>) -> Self {
        Self { configured, cache: Mutex::default() }
    }

    /// The configured key, or else the first stored one with every permission.
    pub(crate) async fn administrator(&self, store: &Store) -> Result<String> {
        if let Some(keys) = &self.configured {
            return Ok(keys.access_key.clone());
        }
        access_keys::ensure_first(store.catalog()).await?;
        let everything = (ALL_BUCKETS.to_owned(), Permission::All);
        let mut stored = access_keys::list_access_keys(store.catalog()).await?.into_iter();
        let found = stored.find(|(_, identity)| identity.rights.contains(&everything));
        found
            .map(|(access_key, _)| access_key)
            .ok_or(Error::InvalidRequest("no access key has the permission `all` on every bucket"))
    }

    /// A key with an empty secret authenticates nobody, so it counts as unknown.
    pub(crate) async fn find(
        &self,
        store: &Store,
        access_key: &str,
    ) -> Result<Option<Arc<Identity>>> {
        let identity = match self.configured.as_ref().filter(|keys| keys.access_key == access_key) {
            Some(keys) => Some(Arc::new(Identity::all(keys.secret_key.clone()))),
            None => self.find_stored(store, access_key).await?,
        };
        Ok(identity.filter(|identity| !identity.secret_key.is_empty()))
    }

    async fn find_stored(&self, store: &Store, access_key: &str) -> Result<Option<Arc<Identity>>> {
        let now = store.clock.boot();
        if let Some((read_at, identity)) = self.cache.lock().get(access_key)
            && now.since(*read_at) < CACHE_TTL
        {
            return Ok(Some(identity.clone()));
        }
        let identity =
            Box::pin(access_keys::find(store.catalog(), access_key)).await?.map(Arc::new);
        if let Some(identity) = &identity {
            let mut cache = self.cache.lock();
            if cache.len() >= MAX_CACHED {
                cache.clear();
            }
            cache.insert(access_key.to_owned(), (now, identity.clone()));
        }
        Ok(identity)
    }
}
