//! The operator's interface to users, keys, policies and quotas. It needs only the catalog.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use dulse_catalog::{Catalog, Problem};
use dulse_s3_gateway::{
    api::check_bucket_name,
    workers::{
        bucket_metrics::{self, BucketUsage},
        recount,
    },
};
use dulse_s3_store::{
    auth::{
        accounts::{self, NewKeyOwner},
        admission,
        dry_run::{DryRun, DryRunContext},
        dry_run_sts,
        entities::{self, Dependents},
        identities::{find_user, policy_of, user_of},
        policy::action::Action,
        principals::{Credential, Principal, Session},
        registry,
    },
    error::Result,
    metadata::{
        access::{
            access_keys::{self, AccessKey},
            identity::{self, Entity, IdentityKind::User},
            permissions::{ALL_BUCKETS, Permission, Rights},
            root_keys,
        },
        bucket::usage,
        encryption::key_file::KeyFile,
        rows::Quota,
        store::Store,
    },
};
use dulse_shared::{clock::Clock, wire::Code};
use rand::{SeedableRng, rngs::StdRng};

use crate::declaration::{self, Declaration, MAX_PERMISSIONS};

/// A user, without its keys.
#[derive(Clone, Debug)]
pub struct UserInfo {
    /// The user's name.
    pub name: String,
    /// The user's built-in permissions, by bucket. An empty list lets the user create its own
    /// buckets.
    pub rights: Option<Vec<(String, Permission)>>,
    /// The user's inline policy documents, by name.
    pub policies: BTreeMap<String, String>,
    /// The names of the managed policies that are attached to the user.
    pub managed_policies: BTreeSet<String>,
    /// The names of the user's groups.
    pub groups: BTreeSet<String>,
    /// Whether the user is disabled, so that none of its keys works.
    pub is_disabled: bool,
}

/// A stored access key.
#[derive(Clone, Debug)]
pub struct KeyInfo {
    /// The access key id.
    pub access_key: String,
    /// The secret that signs requests. None if it is stored encrypted and the key file cannot
    /// decrypt it.
    pub secret_key: Option<String>,
    /// The name of the key's user. None for a standalone key, which acts as its own user.
    pub user: Option<String>,
    /// Whether the key's user was created explicitly. False for the implicit user that a standalone
    /// key gets when it is rotated or given a policy.
    pub has_named_user: bool,
    /// The built-in permissions of the key's user, as in [`UserInfo::rights`].
    pub rights: Option<Vec<(String, Permission)>>,
    /// When the key expires, in milliseconds since 1970.
    pub expires_ms: Option<u64>,
    /// Whether the key works: it is not deactivated or expired, and its user is not disabled.
    pub is_active: bool,
    /// A policy that limits the key to a subset of its user's permissions.
    pub policy: Option<String>,
    /// The root key that this key is a service account of, if any.
    pub root: Option<String>,
}

/// A hypothetical request, for which `can_i` reports the access decision.
#[derive(Clone, Debug, Default)]
pub struct Question {
    /// Who sends the request: a user's name, an access key, `role/NAME`, or the issuer of a token.
    /// None for an anonymous request.
    pub caller: Option<String>,
    /// The session policy, if the request is sent with the caller's temporary credentials.
    pub session_policy: Option<String>,
    /// The action as a policy spells it, such as `s3:GetObject`. The `s3:` is optional.
    pub action: String,
    /// What the request acts on: `BUCKET`, `BUCKET/KEY`, `BUCKET/PREFIX` for a listing, or an
    /// identity's name for an `iam` or `sts` action.
    pub target: String,
    /// Condition keys and their values.
    pub context: Vec<(String, String)>,
}

/// The answer to a [`Question`].
#[derive(Clone, Debug)]
pub struct Verdict {
    /// Whether the request would be allowed.
    pub is_allowed: bool,
    /// A sentence that names the statement, permission or ACL that decided the request.
    pub reason: String,
}

/// Administers a cluster's identities and quotas.
pub struct AccessAdmin(pub(crate) Store);

impl AccessAdmin {
    /// Creates an interface to the identities and quotas in `catalog`.
    pub fn new(catalog: Arc<dyn Catalog>) -> Self {
        let random = StdRng::from_seed(rand::random());
        Self(Store::new(catalog, Clock::default(), String::new(), Duration::ZERO, random))
    }

    /// Sets the file of master keys. Once a master key is active, secret keys can be shown or
    /// created only with this file.
    pub fn with_key_file(self, key_file: Option<KeyFile>) -> Self {
        self.0.keyring.set_file(key_file);
        self
    }

    /// Deletes an access key, and returns whether it existed.
    pub async fn delete_key(&self, access_key: &str) -> Result<bool, Problem> {
        access_keys::delete_access_key(self.0.catalog(), &self.0.keyring, access_key).await
    }

    /// Creates or updates the declared entries, and calls `report` with a line for each. An invalid
    /// declaration changes nothing. In a dry run, each report also lists the old and new values on
    /// further lines.
    pub async fn apply(
        &self,
        declaration: &Declaration,
        is_dry_run: bool,
        mut report: impl FnMut(String) + Send,
    ) -> Result<(), Problem> {
        declaration::apply_file(&self.0, declaration.clone(), is_dry_run, &mut report).await
    }

    /// Like [`Self::apply`], for a command: whatever the entries omit stays as it is.
    pub async fn update(
        &self,
        entries: &Declaration,
        mut report: impl FnMut(String) + Send,
    ) -> Result<(), Problem> {
        declaration::apply(&self.0, entries, false, &mut report).await
    }

    /// Lists all users, sorted by name.
    pub async fn users(&self) -> Result<Vec<UserInfo>, Problem> {
        let info = registry::all::<Entity>(&self.0, User).await?.into_iter().map(|(name, user)| {
            let Entity { rights, policies, attached, groups, is_disabled, .. } = user;
            UserInfo { name, rights, policies, managed_policies: attached, groups, is_disabled }
        });
        Ok(info.collect())
    }

    /// Creates a user, optionally with one named policy.
    pub async fn create_user(
        &self,
        name: &str,
        rights: Option<Vec<(String, Permission)>>,
        policy: Option<(&str, &str)>,
    ) -> Result<(), Problem> {
        let policies =
            policy.into_iter().map(|(name, text)| (name.to_owned(), text.to_owned())).collect();
        Ok(accounts::create_user(
            &self.0,
            name,
            &Entity { rights, policies, ..entities::blank(&self.0) },
        )
        .await?)
    }

    /// Deletes a user with its keys and policies. The user's buckets remain.
    pub async fn delete_user(&self, name: &str) -> Result<(), Problem> {
        Ok(accounts::delete_user(&self.0, name, Dependents::Delete).await?)
    }

    /// Adds or replaces a user's policy.
    pub async fn put_policy(&self, user: &str, name: &str, text: &str) -> Result<(), Problem> {
        Ok(entities::put_policy(&self.0, (User, user), name, text).await?)
    }

    /// Deletes a user's policy.
    pub async fn delete_policy(&self, user: &str, name: &str) -> Result<(), Problem> {
        Ok(entities::delete_policy(&self.0, (User, user), name).await?)
    }

    /// Sets the built-in permission of a user or a standalone key on `buckets`, or revokes it if
    /// `permission` is None. Permissions on other buckets are unchanged.
    pub async fn set_permission(
        &self,
        user: &str,
        buckets: &[String],
        permission: Option<Permission>,
    ) -> Result<(), Problem> {
        let change = |entity: &mut Entity| {
            if permission.is_some() && entity.rights.as_ref().is_some_and(Vec::is_empty) {
                return Err(registry::invalid(
                    "a permission would end the user's access to its own buckets: give it a policy instead"
                        .to_owned(),
                ));
            }
            let rights = entity.rights.take().unwrap_or_default();
            // An empty list would let the user create buckets.
            let changed = changed_rights(rights, buckets, permission).map_err(registry::invalid)?;
            entity.rights = Some(changed).filter(|rights| !rights.is_empty());
            Ok(())
        };
        Ok(entities::edit(&self.0, User, user, change).await?)
    }

    /// Lists all stored access keys, sorted by id.
    pub async fn keys(&self) -> Result<Vec<KeyInfo>, Problem> {
        let mut keys = Vec::new();
        for key in access_keys::all(self.0.catalog()).await? {
            keys.push(self.describe(key).await?);
        }
        Ok(keys)
    }

    /// Creates a key for a user.
    pub async fn create_user_key(
        &self,
        user: &str,
        lifetime: Option<Duration>,
    ) -> Result<KeyInfo, Problem> {
        self.create_key(NewKeyOwner::User(user), lifetime).await
    }

    /// Creates a standalone access key, which acts as its own user with the permissions in
    /// `rights`.
    pub async fn create_own_key(
        &self,
        rights: Vec<(String, Permission)>,
        lifetime: Option<Duration>,
    ) -> Result<KeyInfo, Problem> {
        self.create_key(NewKeyOwner::Itself(&rights), lifetime).await
    }

    /// Creates a new key for the user of `access_key`. The old key expires after `grace`.
    pub async fn rotate_key(
        &self,
        access_key: &str,
        grace: Duration,
        lifetime: Option<Duration>,
    ) -> Result<KeyInfo, Problem> {
        self.create_key(NewKeyOwner::SuccessorOf(access_key, grace), lifetime).await
    }

    async fn create_key(
        &self,
        holder: NewKeyOwner<'_>,
        lifetime: Option<Duration>,
    ) -> Result<KeyInfo, Problem> {
        Ok(self.describe(accounts::create_key(&self.0, holder, lifetime).await?).await?)
    }

    async fn describe(&self, (access_key, row): (String, AccessKey)) -> Result<KeyInfo> {
        let user = match &row.user {
            Some(name) => identity::find_user(self.0.catalog(), name).await?,
            None => None,
        };
        Ok(KeyInfo {
            has_named_user: user.as_ref().is_some_and(|user| user.id != 0),
            secret_key: row.secret(&self.0.keyring, &access_key).ok(),
            access_key,
            rights: row.effective_rights(self.0.catalog()).await?,
            is_active: self.is_active(&row) && user.is_none_or(|user| !user.is_disabled),
            expires_ms: row.expires_ms,
            user: row.user,
            policy: row.policy,
            root: row.root,
        })
    }

    fn is_active(&self, key: &AccessKey) -> bool {
        !key.is_inactive && !key.has_expired(self.0.clock.wall_ns() / 1_000_000)
    }

    /// Returns the usage and quota of `bucket`, or of every bucket if it is None.
    pub async fn usage(&self, bucket: Option<&str>) -> Result<Vec<BucketUsage>, Problem> {
        let Some(name) = bucket else {
            return Ok(bucket_metrics::list(&self.0, usize::MAX).await?);
        };
        let (bucket, usage) = usage::find(&self.0, name).await?;
        Ok(vec![BucketUsage::new(name, &bucket, usage)])
    }

    /// Recomputes every bucket's usage counters by a scan, without blocking requests.
    pub async fn recount(&self) -> Result<(), Problem> {
        recount::mark(&self.0, |_| true).await?;
        Ok(recount::finish(&self.0).await?)
    }

    /// Sets or removes a bucket's quota.
    pub async fn set_quota(&self, bucket: &str, quota: Option<Quota>) -> Result<(), Problem> {
        Ok(usage::set_quota(&self.0, bucket, quota).await?)
    }

    /// Evaluates whether a gateway would allow a request, using the stored tags and ACL of the
    /// request's object.
    pub async fn can_i(&self, question: &Question) -> Result<Verdict, Problem> {
        let Question { action, target, context, .. } = question;
        let bad_request = |message| Problem::new(Code::BadRequest, message);
        let keys = || {
            DryRunContext::parse(context.iter().map(|(key, it)| (&**key, &**it)))
                .map_err(bad_request)
        };
        let request = match Action::named(action) {
            Some(Action::AssumeRoleWithWebIdentity) if question.session_policy.is_some() => {
                return Err(bad_request(
                    "a token has no session yet: ask without a session policy".to_owned(),
                ));
            }
            Some(Action::AssumeRoleWithWebIdentity) => {
                let issuer = question.caller.as_deref().unwrap_or_default();
                let (is_allowed, reason) =
                    dry_run_sts::by_token(&self.0, issuer, target, context).await?;
                return Ok(Verdict { is_allowed, reason });
            }
            Some(Action::AssumeRole) => None,
            _ => Some(DryRun::parse(action, target, keys()?).map_err(bad_request)?),
        };
        let Some(principal) = self.principal(question).await? else {
            let reason =
                "denied: the access key is inactive or has expired, or its user is disabled"
                    .to_owned();
            return Ok(Verdict { is_allowed: false, reason });
        };
        let (is_allowed, mut reason) = match request {
            Some(request) => request.decide(&self.0, &principal).await?,
            None => dry_run_sts::by_key(&self.0, &principal, target, keys()?).await?,
        };
        if let Some(root) = principal.root_service_account().and(principal.user_name())
            && root_keys::is_recorded(self.0.catalog(), root).await?
        {
            reason += &format!("; the key works only on gateways whose root key is {root}");
        }
        Ok(Verdict { is_allowed, reason })
    }

    /// Resolves the question's caller to a principal. None if the key is inactive or expired, or
    /// its user is disabled.
    async fn principal(&self, question: &Question) -> Result<Option<Principal>> {
        let Some(name) = &question.caller else { return Ok(Some(Principal::Anonymous)) };
        let key = access_keys::find_effective(self.0.catalog(), name).await?;
        let user = match (find_user(&self.0, name).await?, &key) {
            (_, Some(key)) if key.user.as_ref() != Some(name) && !self.is_active(key) => {
                return Ok(None);
            }
            (user, Some(key)) if user.is_none() || key.root.is_some() => {
                user_of(&self.0, name, key).await?
            }
            (user, _) => user,
        };
        let user = user.ok_or_else(|| registry::missing(User, name))?;
        if user.is_disabled {
            return Ok(None);
        }
        let policy = match &question.session_policy {
            Some(text) => Some(admission::for_identity(text)?),
            None => None,
        };
        Ok(Some(Principal::Signed(Arc::new(Credential {
            access_key: name.clone(),
            secret_key: String::new(),
            created_ms: None,
            expires_ms: None,
            user: Arc::new(user),
            key_policy: key.map(|key| policy_of(name, &key)).transpose()?.flatten(),
            session: policy.map(|policy| Session { policy: Some(policy), role: None }),
        }))))
    }
}

/// Returns `rights` with `permission` set on `buckets`, or revoked if it is None. Refuses a
/// restriction that would have no effect, such as one that a wider permission on all buckets
/// overrides.
fn changed_rights(
    mut rights: Rights,
    buckets: &[String],
    permission: Option<Permission>,
) -> Result<Rights, String> {
    if buckets.is_empty() {
        return Err("no bucket is named".to_owned());
    }
    let wider = rights.iter().find(|(name, held)| name == ALL_BUCKETS && Some(*held) > permission);
    if let Some((_, held)) = wider.filter(|_| buckets.iter().all(|name| name != ALL_BUCKETS)) {
        return Err(format!(
            "the user has {held} on every bucket: change that first, with --bucket '*'"
        ));
    }
    for bucket in buckets.iter().collect::<BTreeSet<_>>() {
        let count = rights.len();
        rights.retain(|(name, _)| name != bucket);
        match permission {
            None if rights.len() == count => {
                return Err(format!("the user has no built-in permission on {bucket:?}"));
            }
            None => {}
            Some(permission) => {
                if bucket != ALL_BUCKETS {
                    check_bucket_name(bucket)?;
                }
                rights.push((bucket.clone(), permission));
            }
        }
    }
    if permission.is_some() && rights.len() > MAX_PERMISSIONS {
        return Err(format!("at most {MAX_PERMISSIONS} permissions are allowed"));
    }
    rights.sort();
    Ok(rights)
}
