//! A gateway's cache of each identity provider's signing keys. It follows key rotation, and keeps
//! working while a provider is down.

use std::{collections::HashMap, sync::Arc, time::Duration};

use dulse_shared::clock::{BootTime, Clock};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::{discovery::fetch_keys, key_set::KeySet, token::Token};
use crate::{
    error::{Error, Result, TokenFault},
    metadata::access::identity::Provider,
};

/// The age at which cached keys are fetched again. A key that the provider has withdrawn is
/// accepted for up to this long.
const REFRESH_AFTER: Duration = Duration::from_secs(10 * 60);
/// The minimum time between fetches, because anyone can send a token with an unknown key id.
const MIN_INTERVAL: Duration = Duration::from_secs(10);
/// How long cached keys stay in use while the provider is unreachable.
const KEEP_FOR: Duration = Duration::from_secs(24 * 3_600);

/// The cached signing keys of identity providers, by issuer URL.
#[derive(Default)]
pub struct KeyCache(Mutex<HashMap<String, Arc<Entry>>>);

struct Entry {
    /// The provider's id and CA certificates. If either changes, the cached keys are discarded.
    trust: (u64, Option<String>),
    fetching: Semaphore,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    keys: Option<(BootTime, Arc<KeySet>)>,
    attempted_at: Option<BootTime>,
    /// Why the last fetch failed.
    failure: Option<String>,
}

impl State {
    /// Returns the cached keys if they include `key_id` and are younger than `max_age`.
    fn with_key(
        &self,
        key_id: Option<&str>,
        now: BootTime,
        max_age: Duration,
    ) -> Option<Arc<KeySet>> {
        let (fetched_at, keys) = self.keys.as_ref()?;
        (now.since(*fetched_at) < max_age && keys.has(key_id)).then(|| keys.clone())
    }
}

impl KeyCache {
    /// Returns the provider's keys for verifying `token`, fetching them if necessary. They lack the
    /// token's key only if the last fetch did not return it either.
    pub async fn keys(
        &self,
        provider: &Provider,
        token: &Token<'_>,
        clock: &Clock,
    ) -> Result<Arc<KeySet>> {
        if let Some(pinned) = &provider.keys {
            return KeySet::parse(pinned.as_bytes()).map(Arc::new).map_err(Error::Corrupt);
        }
        let entry = self.entry(provider);
        let key_id = token.key_id.as_deref();
        let cached = |max_age| entry.state.lock().with_key(key_id, clock.boot(), max_age);
        // While a fetch is running, use older keys, so that a provider that hangs delays only that
        // request and those whose key is not cached.
        let is_busy = entry.fetching.available_permits() == 0;
        // Check the signature too, because some providers give a new key the id of the old one.
        if let Some(keys) = cached(if is_busy { KEEP_FOR } else { REFRESH_AFTER })
            && token.is_signed_by(&keys)
        {
            return Ok(keys);
        }
        entry.refresh(provider, clock).await?;
        if let Some(keys) = cached(KEEP_FOR) {
            return Ok(keys);
        }
        match &*entry.state.lock() {
            State { failure: None, keys: Some((_, keys)), .. } => Ok(keys.clone()),
            State { failure, .. } => {
                let url = &provider.url;
                let cause = failure.as_deref().unwrap_or_default();
                let message = format!("cannot fetch the keys of the provider {url}: {cause}");
                Err(Error::WebIdentity(TokenFault::ProviderUnreachable, message))
            }
        }
    }

    fn entry(&self, provider: &Provider) -> Arc<Entry> {
        let mut entries = self.0.lock();
        let trust = (provider.id, provider.certificates.clone());
        if let Some(entry) = entries.get(&provider.url).filter(|entry| entry.trust == trust) {
            return entry.clone();
        }
        let entry = Arc::new(Entry { trust, fetching: Semaphore::new(1), state: Mutex::default() });
        entries.insert(provider.url.clone(), entry.clone());
        entry
    }
}

impl Entry {
    async fn refresh(&self, provider: &Provider, clock: &Clock) -> Result<()> {
        let _permit = self.fetching.acquire().await.map_err(Error::internal)?;
        let now = clock.boot();
        {
            let mut state = self.state.lock();
            if state.attempted_at.is_some_and(|at| now.since(at) < MIN_INTERVAL) {
                return Ok(());
            }
            // This failure stays in place if the client disconnects during the fetch.
            (state.attempted_at, state.failure) =
                (Some(now), Some("the last attempt was cancelled".to_owned()));
        }
        let fetched = fetch_keys(provider).await;
        let mut state = self.state.lock();
        match fetched {
            Ok(keys) => (state.keys, state.failure) = (Some((now, Arc::new(keys))), None),
            Err(cause) => {
                tracing::warn!(
                    "cannot fetch the keys of the identity provider {}: {cause}",
                    provider.url
                );
                state.failure = Some(cause);
            }
        }
        Ok(())
    }
}
