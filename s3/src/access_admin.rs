//! The operator's interface to users, keys, policies and quotas. It needs only the catalog.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use dulse_catalog::{Catalog, Problem};
use dulse_shared::{clock::Clock, wire::Code};
use rand::{SeedableRng, rngs::StdRng};
use time::{OffsetDateTime, format_description::well_known::Rfc3339};

use crate::{
    auth::{
        accounts::{self, Dependents, Holder},
        authorize::{Resource, authorize},
        bucket_rules::{BucketRules, PolicyCache},
        identities::{find_user, user_of},
        policy::{action::Action, document::Policy, key::Key},
        principals::{Credential, Principal, Session},
    },
    error::{Error, Result},
    metadata::{
        access_keys::{self, AccessKey},
        encryption::key_file::KeyFile,
        keys::{self, ObjectPath, Table},
        level::require_access_control,
        objects,
        permissions::Permission,
        rows::Quota,
        store::Store,
        usage,
        users::UserRow,
    },
    workers::{
        bucket_metrics::{self, BucketUsage},
        recount,
    },
};

/// A user, without its keys.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct UserInfo {
    /// Its name.
    pub name: String,
    /// Its built-in permissions by bucket. An empty list lets it create its own buckets.
    pub rights: Option<Vec<(String, Permission)>>,
    /// Its policy documents by name.
    pub policies: BTreeMap<String, String>,
}

/// A stored access key.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct KeyInfo {
    /// Identifies it.
    pub access_key: String,
    /// Signs its requests. None if it is stored encrypted, and cannot be decrypted with the key file.
    pub secret_key: Option<String>,
    /// None if the key is its own user.
    pub user: Option<String>,
    /// The built-in permissions of its user, as in [`UserInfo::rights`].
    pub rights: Option<Vec<(String, Permission)>>,
    /// When it stops working, in milliseconds since 1970.
    pub expires_ms: Option<u64>,
    /// False if it is deactivated or has expired.
    pub is_active: bool,
}

/// A request whose access decision is wanted.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Question {
    /// A user's name or an access key. None asks about an anonymous request.
    pub caller: Option<String>,
    /// The policy of a session that the caller has opened.
    pub session_policy: Option<String>,
    /// As in a policy. `s3:` is optional.
    pub action: String,
    /// `BUCKET` or `BUCKET/KEY`, or for an `iam` action a user's name.
    pub target: String,
    /// Condition keys and their values.
    pub context: Vec<(String, String)>,
}

/// The answer to a [`Question`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Verdict {
    /// Whether the request would be allowed.
    pub is_allowed: bool,
    /// The statement, permission or ACL that decides, as a sentence.
    pub reason: String,
}

/// Administers a cluster's users and quotas.
pub struct AccessAdmin(Store);

impl AccessAdmin {
    /// Works on this catalog.
    pub fn new(catalog: Arc<dyn Catalog>) -> Self {
        let random = StdRng::from_seed(rand::random());
        Self(Store::new(catalog, Clock::default(), String::new(), Duration::ZERO, random))
    }

    /// Once a master key is active, secrets can be shown and created only with the key file.
    pub fn with_key_file(self, key_file: Option<KeyFile>) -> Self {
        self.0.keyring.set_file(key_file);
        self
    }

    /// All users, in order.
    pub async fn users(&self) -> Result<Vec<UserInfo>, Problem> {
        let rows = self.0.walk(Table::Users.prefix()).all::<UserRow>().await?;
        let info = rows.into_iter().map(|row| UserInfo {
            name: keys::name_of(&row.key).to_owned(),
            rights: row.value.rights,
            policies: row.value.policies,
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
        Ok(accounts::create_user(&self.0, name, rights, policy).await.map(drop)?)
    }

    /// Deletes a user with its keys and policies. Its buckets remain.
    pub async fn delete_user(&self, name: &str) -> Result<(), Problem> {
        Ok(accounts::delete_user(&self.0, name, Dependents::Delete).await?)
    }

    /// Adds or replaces a user's policy.
    pub async fn put_policy(&self, user: &str, name: &str, text: &str) -> Result<(), Problem> {
        Ok(accounts::put_policy(&self.0, user, name, text).await?)
    }

    /// Deletes a user's policy.
    pub async fn delete_policy(&self, user: &str, name: &str) -> Result<(), Problem> {
        Ok(accounts::delete_policy(&self.0, user, name).await?)
    }

    /// All stored access keys, in order.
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
        self.create_key(Holder::User(user), lifetime).await
    }

    /// Creates a key that is its own user.
    pub async fn create_own_key(
        &self,
        rights: Vec<(String, Permission)>,
        lifetime: Option<Duration>,
    ) -> Result<KeyInfo, Problem> {
        self.create_key(Holder::Itself(&rights), lifetime).await
    }

    /// Creates another key for the user of `access_key`, which expires after `grace`.
    pub async fn rotate_key(
        &self,
        access_key: &str,
        grace: Duration,
        lifetime: Option<Duration>,
    ) -> Result<KeyInfo, Problem> {
        self.create_key(Holder::SuccessorOf(access_key, grace), lifetime).await
    }

    async fn create_key(
        &self,
        holder: Holder<'_>,
        lifetime: Option<Duration>,
    ) -> Result<KeyInfo, Problem> {
        Ok(self.describe(accounts::create_key(&self.0, holder, lifetime).await?).await?)
    }

    async fn describe(&self, (access_key, row): (String, AccessKey)) -> Result<KeyInfo> {
        Ok(KeyInfo {
            secret_key: row.secret(&self.0.keyring, &access_key).ok(),
            access_key,
            rights: row.effective_rights(self.0.catalog()).await?,
            is_active: self.is_active(&row),
            expires_ms: row.expires_ms,
            user: row.user,
        })
    }

    fn is_active(&self, key: &AccessKey) -> bool {
        !key.is_inactive && !key.has_expired(self.0.clock.wall_ns() / 1_000_000)
    }

    /// The usage and quota of one bucket, or of all.
    pub async fn usage(&self, bucket: Option<&str>) -> Result<Vec<BucketUsage>, Problem> {
        let Some(name) = bucket else {
            return Ok(bucket_metrics::list(&self.0, usize::MAX).await?);
        };
        let (bucket, usage) = usage::find(&self.0, name).await?;
        Ok(vec![BucketUsage::new(name, &bucket, usage)])
    }

    /// Sets every usage counter to the result of a scan. Requests go on meanwhile.
    pub async fn recount(&self) -> Result<(), Problem> {
        require_access_control(self.0.catalog()).await?;
        recount::mark(&self.0, |_| true).await?;
        Ok(recount::finish(&self.0).await?)
    }

    /// Sets or removes a bucket's quota.
    pub async fn set_quota(&self, bucket: &str, quota: Option<Quota>) -> Result<(), Problem> {
        Ok(usage::set_quota(&self.0, bucket, quota).await?)
    }

    /// Decides a request as a gateway would, with the current version of its object.
    pub async fn can_i(&self, question: &Question) -> Result<Verdict, Problem> {
        let (action, context) = parse(question, self.0.clock.wall_secs())
            .map_err(|message| Problem::new(Code::BadRequest, message))?;
        let Some(principal) = self.principal(question).await? else {
            let reason = "denied: the access key is inactive or has expired".to_owned();
            return Ok(Verdict { is_allowed: false, reason });
        };
        let target =
            question.target.trim_start_matches("s3://").trim_start_matches("arn:aws:s3:::");
        let (bucket, key) = target.split_once('/').unwrap_or((target, ""));
        if bucket.is_empty() && !target.is_empty() {
            let message = format!("invalid resource {target:?}: expected BUCKET or BUCKET/KEY");
            return Err(Problem::new(Code::BadRequest, message));
        }
        let (rules, mut object) = (self.rules(action, bucket).await?, None);
        if rules.is_some() && !key.is_empty() && action.has_existing_object() {
            object = match objects::find(&self.0, ObjectPath { bucket, key }, None).await {
                Err(Error::NoSuchKey { .. }) => None,
                found => Some(found?.value.metadata),
            };
        }
        let resource = match action.name().starts_with("iam:") {
            true => Resource { user: Some(target), ..Resource::default() },
            false => Resource {
                bucket,
                key: Some(key).filter(|key| !key.is_empty()),
                rules: rules.as_ref(),
                object: object.as_ref(),
                ..Resource::default()
            },
        };
        let decision = authorize(&principal, action, resource, &context);
        let reason = format!("{action} on {} is {decision}", resource.arn().escape_debug());
        Ok(Verdict { is_allowed: decision.is_allowed(), reason })
    }

    /// A bucket that does not exist yet is judged by the caller's own permissions.
    async fn rules(&self, action: Action, bucket: &str) -> Result<Option<BucketRules>> {
        match PolicyCache::default().load(&self.0, bucket).await {
            _ if action == Action::CreateBucket || !action.is_s3() => Ok(None),
            Err(Error::NoSuchBucket) => Ok(None),
            rules => rules.map(Some),
        }
    }

    /// None for a key that cannot authenticate.
    async fn principal(&self, question: &Question) -> Result<Option<Principal>> {
        let Some(name) = &question.caller else { return Ok(Some(Principal::Anonymous)) };
        let user = match (
            find_user(&self.0, name).await?,
            access_keys::find(self.0.catalog(), name).await?,
        ) {
            (_, Some(key)) if key.user.as_ref() != Some(name) && !self.is_active(&key) => {
                return Ok(None);
            }
            (None, Some(key)) => user_of(&self.0, name, &key).await?,
            (user, _) => user,
        };
        let policy = question.session_policy.as_deref().map(Policy::for_identity).transpose();
        let policy = policy.map_err(Error::MalformedPolicy)?;
        Ok(Some(Principal::Signed(Arc::new(Credential {
            access_key: name.clone(),
            secret_key: String::new(),
            expires_ms: None,
            user: Arc::new(user.ok_or_else(|| accounts::no_such_user(name))?),
            session: policy.map(|policy| Session { policy: Some(policy) }),
        }))))
    }
}

/// The action and the condition keys. The time is now unless the question names one.
fn parse(question: &Question, now_secs: u64) -> Result<(Action, Vec<(Key, String)>), String> {
    let name = &question.action;
    let action = Action::named(name).or_else(|| Action::named(&format!("s3:{name}")));
    let action = action.filter(|action| *action != Action::AssumeRole).ok_or_else(|| {
        format!(
            "unknown or unsupported action {name:?}: use one such as s3:GetObject or s3:ListBucket"
        )
    })?;
    let parse_pair = |(key, value): &(String, String)| match Key::parse(key)? {
        Key::UserName | Key::PrincipalArn | Key::PrincipalType => {
            Err(format!("{key} follows from the user, and cannot be set"))
        }
        key => Ok((key, value.clone())),
    };
    let mut context = question.context.iter().map(parse_pair).collect::<Result<Vec<_>, _>>()?;
    let now = OffsetDateTime::UNIX_EPOCH + Duration::from_secs(now_secs);
    context.push((Key::CurrentTime, now.format(&Rfc3339).map_err(|error| error.to_string())?));
    context.push((Key::EpochTime, now_secs.to_string()));
    Ok((action, context))
}
