//! Resolves access keys and session tokens to credentials, through a short-lived cache.

use std::{collections::HashMap, sync::Arc, time::Duration};

use dulse_shared::clock::BootTime;
use parking_lot::Mutex;

use super::{
    loading::{SessionGrants, load},
    policy::{arn::split_principal, document::Policy},
    principals::{Credential, User},
    registry,
    role_sessions::RoleClaims,
    sessions::{self, Claims, is_parent},
};
use crate::{
    error::{Error, Result},
    metadata::{
        access::{
            access_keys::{self, AccessKey, Identity, Keys},
            identity::{Dialect, Entity, IdentityKind},
            root_keys, session_salt,
        },
        store::Store,
    },
};

/// How long a credential is cached. A changed or deleted key, identity or policy keeps its old
/// effect for up to this long.
const CACHE_TTL: Duration = Duration::from_secs(5);
const MAX_CACHED: usize = 1_000;

/// Cached credentials by access key or session token, each with the time just before its rows were
/// read.
type Cache = Mutex<HashMap<String, (BootTime, Arc<Credential>)>>;

pub struct Identities {
    /// The root key from this gateway's own configuration, which has every permission.
    configured: Option<Arc<Credential>>,
    /// Whether only the configured root key is valid, and the keys and sessions in the catalog are
    /// refused.
    is_exclusive: bool,
    by_access_key: Cache,
    by_token: Cache,
    /// When this gateway last changed an identity. Cache entries that were read earlier are
    /// ignored.
    changed_at: Mutex<BootTime>,
}

impl Identities {
    pub fn new(configured: Option<Keys>) -> Self {
        Self::with(configured, false)
    }

    /// Creates a resolver for serving a backup. It accepts only `keys`, which no bucket policy
    /// restricts.
    pub fn exclusive(keys: Keys) -> Self {
        Self::with(Some(keys), true)
    }

    fn with(configured: Option<Keys>, is_exclusive: bool) -> Self {
        let configured = configured.map(|Keys { access_key, secret_key }| {
            let Identity { secret_key, rights } = Identity::all(secret_key);
            let user = User::of_key(&access_key, rights);
            let user = Arc::new(User { ignores_bucket_policies: is_exclusive, ..user });
            Arc::new(Credential {
                access_key,
                secret_key,
                created_ms: None,
                expires_ms: None,
                user,
                key_policy: None,
                session: None,
            })
        });
        let (by_access_key, by_token, changed_at) = Default::default();
        Self { configured, is_exclusive, by_access_key, by_token, changed_at }
    }

    pub fn root_key(&self) -> Option<&str> {
        self.configured.as_ref().map(|root| &*root.access_key)
    }

    pub fn is_configured(&self, name: &str) -> bool {
        self.root_key() == Some(name)
    }

    pub async fn user_exists(&self, store: &Store, name: &str) -> Result<bool> {
        Ok(self.is_configured(name) || find_user(store, name).await?.is_some())
    }

    /// Fails unless a user that a new policy denies exists, because a misspelled name would deny
    /// nobody.
    pub async fn require_denied_user(&self, store: &Store, name: &str) -> Result<()> {
        if self.user_exists(store, name).await? {
            Ok(())
        } else {
            Err(Error::MalformedPolicy(format!("the user {name:?} does not exist")))
        }
    }

    /// Returns the name of an administrator: the configured root key, or else the first user with
    /// every permission, preferring an access key that is its own user.
    pub async fn administrator(&self, store: &Store) -> Result<String> {
        if let Some(root) = &self.configured {
            return Ok(root.access_key.clone());
        }
        access_keys::ensure_first(store.catalog(), &store.keyring).await?;
        let mut users = registry::all::<Entity>(store, IdentityKind::User).await?;
        users.retain(|(_, user)| user.rights.is_some());
        let mut administrators = Vec::new();
        for (access_key, row) in access_keys::all(store.catalog()).await? {
            // Filter first, because loading a user takes several reads, and an import calls this
            // for each bucket.
            let has_rights = |name: &String| users.iter().any(|(known, _)| known == name);
            if row.user.as_ref().is_none_or(has_rights)
                && let Some(user) = user_of(store, &access_key, &row).await?
                && user.is_administrator()
                && !user.is_disabled
                && row.policy.is_none()
                && row.root.is_none()
            {
                administrators.push(user);
            }
        }
        let first = administrators.into_iter().min_by_key(|user| user.id != 0);
        let none = Error::InvalidRequest("no access key has the permission `all` on every bucket");
        first.map(|user| user.name).ok_or(none)
    }

    /// Invalidates the cache, so that a change to users or keys takes effect on this gateway at
    /// once.
    pub fn forget(&self, store: &Store) {
        *self.changed_at.lock() = store.clock.boot();
    }

    /// Returns the credential of an access key, or `None` if the key is unknown or inactive. The
    /// caller must check its expiry.
    pub async fn find(&self, store: &Store, access_key: &str) -> Result<Option<Arc<Credential>>> {
        Ok(self.find_with_age(store, access_key).await?.map(|(_, credential)| credential))
    }

    async fn find_with_age(
        &self,
        store: &Store,
        access_key: &str,
    ) -> Result<Option<(BootTime, Arc<Credential>)>> {
        let now = store.clock.boot();
        let found = match self.configured.as_ref().filter(|root| root.access_key == access_key) {
            Some(root) => Some((now, root.clone())),
            None if self.is_exclusive => None,
            None => match self.cached(&self.by_access_key, access_key, now) {
                None => Box::pin(self.load(store, access_key, now)).await?,
                cached => cached,
            },
        };
        // An empty secret authenticates nobody.
        Ok(found.filter(|(_, credential)| !credential.secret_key.is_empty()))
    }

    async fn load(
        &self,
        store: &Store,
        access_key: &str,
        now: BootTime,
    ) -> Result<Option<(BootTime, Arc<Credential>)>> {
        let row = access_keys::find_effective(store.catalog(), access_key).await?;
        let Some(row) = row.filter(|row| !row.is_inactive) else { return Ok(None) };
        let user = user_of(store, access_key, &row).await?;
        let Some(user) = user.filter(|user| !user.is_disabled) else { return Ok(None) };
        if let Some(root) = &row.root {
            if !self.is_configured(root) && root_keys::is_recorded(store.catalog(), root).await? {
                return Ok(None);
            }
        } else if self.is_configured(&user.name) {
            return Err(Error::InvalidRequest(
                "the key's user has the name of this gateway's root key, whose buckets it would own",
            ));
        }
        let credential = Credential {
            access_key: access_key.to_owned(),
            secret_key: row.secret(&store.keyring, access_key)?,
            created_ms: row.created_ms,
            expires_ms: row.expires_ms,
            user: Arc::new(user),
            key_policy: policy_of(access_key, &row)?,
            session: None,
        };
        Ok(Some(insert(&self.by_access_key, access_key, now, credential)))
    }

    /// Returns the credential of a session token, or `None` if the token is invalid or its key,
    /// role or provider no longer exists.
    pub async fn find_session(
        &self,
        store: &Store,
        token: &str,
    ) -> Result<Option<Arc<Credential>>> {
        if self.is_exclusive {
            return Ok(None);
        }
        if let Some((_, cached)) = self.cached(&self.by_token, token, store.clock.boot()) {
            return Ok(Some(cached));
        }
        if let Some(claims) = sessions::decode(token) {
            return self.load_role_session(store, claims, token).await;
        }
        let Some(claims) = sessions::decode::<Claims>(token) else { return Ok(None) };
        let Some((read_at, parent)) = self.find_with_age(store, &claims.parent).await? else {
            return Ok(None);
        };
        if !is_parent(claims.parent_id, &parent) {
            return Ok(None);
        }
        let Some(salt) = session_salt::find(store).await? else { return Ok(None) };
        let credential = claims.into_credential(&parent, &salt, token).ok();
        Ok(credential.map(|credential| insert(&self.by_token, token, read_at, credential).1))
    }

    async fn load_role_session(
        &self,
        store: &Store,
        mut claims: RoleClaims,
        token: &str,
    ) -> Result<Option<Arc<Credential>>> {
        let mut read_at = store.clock.boot();
        let mut parent = None;
        if let Some(name) = &claims.parent {
            let Some((key_read_at, key)) = self.find_with_age(store, name).await? else {
                return Ok(None);
            };
            if !is_parent(claims.parent_id, &key) {
                return Ok(None);
            }
            claims.expires_ms = claims.expires_ms.min(key.expires_ms.unwrap_or(u64::MAX));
            (read_at, parent) = (key_read_at, Some(key));
        }
        let credential = claims.into_credential(store, token, parent.as_deref()).await?;
        Ok(credential.map(|credential| insert(&self.by_token, token, read_at, credential).1))
    }

    fn cached(
        &self,
        cache: &Cache,
        name: &str,
        now: BootTime,
    ) -> Option<(BootTime, Arc<Credential>)> {
        let changed_at = *self.changed_at.lock();
        let is_fresh = |read_at: BootTime| now.since(read_at) < CACHE_TTL && read_at > changed_at;
        cache.lock().get(name).filter(|(read_at, _)| is_fresh(*read_at)).cloned()
    }
}

fn insert(
    cache: &Cache,
    name: &str,
    read_at: BootTime,
    credential: Credential,
) -> (BootTime, Arc<Credential>) {
    let mut cache = cache.lock();
    let entry = (read_at, Arc::new(credential));
    if cache.len() >= MAX_CACHED {
        cache.clear();
    }
    cache.insert(name.to_owned(), entry.clone());
    entry
}

/// Loads the user that an access key acts as, or returns `None` if that user does not exist.
pub async fn user_of(store: &Store, access_key: &str, row: &AccessKey) -> Result<Option<User>> {
    let user = match &row.user {
        Some(name) => load(store, IdentityKind::User, name, &SessionGrants::default()).await?,
        None => Some(User::of_key(access_key, row.rights.clone())),
    };
    // A service account takes the root key's name, so that whatever denies the root key denies it
    // too.
    Ok(user.map(|user| match &row.root {
        Some(root) => User { name: root.clone(), service_account: Some(user.name), ..user },
        None => user,
    }))
}

/// Parses an access key's own policy, if it has one. An invalid policy is an error, because
/// ignoring it would give the key all of its user's permissions.
pub fn policy_of(access_key: &str, row: &AccessKey) -> Result<Option<Arc<Policy>>> {
    let policy =
        row.policy.as_deref().map(|text| Policy::in_dialect(text, Dialect::Minio).map(Arc::new));
    policy.transpose().map_err(|cause| {
        Error::Corrupt(format!("invalid policy of access key {access_key}: {cause}"))
    })
}

/// Loads the principal with this name, which is a user, an access key that is its own user, or
/// `role/NAME`.
pub async fn find_user(store: &Store, name: &str) -> Result<Option<User>> {
    let (kind, plain_name) = split_principal(name);
    if kind != IdentityKind::Provider
        && let Some(user) = load(store, kind, plain_name, &SessionGrants::default()).await?
    {
        return Ok(Some(user));
    }
    let key = access_keys::find(store.catalog(), name).await?.filter(|key| key.user.is_none());
    Ok(key.map(|key| User::of_key(name, key.rights)))
}
