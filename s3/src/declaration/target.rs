//! Compares a target with its declaration, and applies the differences. An unchanged target is not
//! written, because that would restart its sender and its scan.

use dulse_s3_gateway::workers::{
    events::transport::Transport, replication::remote_bucket::RemoteBucket,
};
use dulse_s3_store::{
    auth::identities::Identities,
    error::{Error, Result},
    metadata::{
        access::generations::PrincipalBindings,
        bucket::buckets,
        codec,
        encryption::secret_keys::Owner,
        events::targets::{self, MAX_TARGETS, Target, TargetSettings},
        keys::{self, Table},
        store::Store,
    },
};

use super::{
    declared::{Declaration, DeclaredTarget},
    diff::Settings,
    entity::{EntryPlan, applicable_labels},
};

// With these limits, the rows of a bucket's four targets fit one commit.
const MAX_USERS: usize = 50;
const MAX_USER_BYTES: usize = 128;
const MAX_TOKEN_BYTES: usize = 4 << 10;
const MAX_CERTIFICATES_BYTES: usize = 8 << 10;
const MAX_BACKLOG: u64 = 100_000_000;

impl DeclaredTarget {
    /// Builds the declaration that matches a stored target, including its decrypted token.
    pub(crate) fn of(store: &Store, name: &str, stored: &Target) -> Result<Self> {
        let token = stored.token.as_ref().map(|it| it.open(&store.keyring, Owner::Target(name)));
        Ok(Self {
            name: name.to_owned(),
            settings: stored.settings.clone(),
            token: token.transpose()?,
        })
    }

    pub(super) async fn plan(
        &self,
        store: &Store,
        identities: &Identities,
        all: &Declaration,
    ) -> Result<EntryPlan> {
        let stored = find_target(store, &self.name).await?;
        validate_target(&self.settings, self.token.as_deref()).map_err(Error::EventSetting)?;
        targets::check_replacement(&self.settings, stored.as_ref())?;
        if let Some(source) = self.settings.endpoint.s3().map(|it| &it.source_bucket)
            && all.buckets.iter().all(|it| it.name != *source)
        {
            buckets::find(store, source).await?;
        }
        let Some(stored) = stored else {
            check_count(store, all).await?;
            return Ok((vec!["create"], Vec::new()));
        };
        let present = Self::of(store, &self.name, &stored)?;
        let is_outdated = has_stale_references(store, identities, all, &stored).await?;
        let changes = [
            (present.settings != self.settings || is_outdated, "update"),
            (present.token != self.token, "set token"),
        ];
        let pause = stored.paused_by.map(|_| "paused".to_owned());
        Ok((applicable_labels(changes).collect(), Vec::from_iter(pause)))
    }

    pub(super) async fn diff(&self, store: &Store) -> Result<Vec<String>> {
        let stored = find_target(store, &self.name).await?;
        let old = stored.map(|it| Settings::of_target(&it.settings)).unwrap_or_default();
        Ok(old.diff(&Settings::of_target(&self.settings)))
    }

    pub(super) async fn apply(&self, store: &Store) -> Result<()> {
        targets::put(store, &self.name, &self.settings, self.token.as_deref(), true).await
    }
}

pub(crate) async fn find_target(store: &Store, name: &str) -> Result<Option<Target>> {
    targets::check_name(name)?;
    Ok(codec::get(store.catalog(), Table::Targets.key(name)).await?.map(|row| row.value))
}

/// Whether one of the target's users, or its source bucket, has been deleted since the target was
/// stored.
async fn has_stale_references(
    store: &Store,
    identities: &Identities,
    all: &Declaration,
    target: &Target,
) -> Result<bool> {
    if let Some((endpoint, link)) = target.settings.endpoint.s3().zip(target.link.as_ref()) {
        return match buckets::find(store, &endpoint.source_bucket).await {
            Err(Error::NoSuchBucket) => Ok(true),
            // A recreated bucket counts only if the administrator owns it: another user may have
            // taken the name.
            Ok(source) => Ok(source.created_ms != link.bucket_ms
                && all.buckets.iter().any(|it| it.name == endpoint.source_bucket)
                && source.owner == identities.administrator(store).await?),
            Err(error) => Err(error),
        };
    }
    let users = target.settings.users.iter().map(String::as_str).collect();
    Ok(PrincipalBindings::read(store.catalog(), users).await? != target.bindings)
}

async fn check_count(store: &Store, all: &Declaration) -> Result<()> {
    let mut others = targets::all(store).await?;
    others.retain(|row| all.targets.iter().all(|it| it.name != keys::name_of(&row.key)));
    if others.len() + all.targets.len() <= MAX_TARGETS {
        Ok(())
    } else {
        Err(Error::EventSetting(format!("a cluster can have at most {MAX_TARGETS} targets")))
    }
}

pub(crate) fn validate_target(
    settings: &TargetSettings,
    token: Option<&str>,
) -> Result<(), String> {
    let is_line = |text: &str, max_bytes| {
        (1..=max_bytes).contains(&text.len()) && !text.contains(char::is_control)
    };
    let TargetSettings { users, max_backlog, certificates, .. } = settings;
    if users.len() > MAX_USERS || !users.iter().all(|user| is_line(user, MAX_USER_BYTES)) {
        return Err(format!(
            "a target can have at most {MAX_USERS} users, with names of 1 to {MAX_USER_BYTES} bytes"
        ));
    }
    if !(1..=MAX_BACKLOG).contains(max_backlog) {
        return Err(format!("--max-backlog must be between 1 and {MAX_BACKLOG}"));
    }
    if token.is_some_and(|token| !is_line(token, MAX_TOKEN_BYTES)) {
        return Err(format!(
            "a token or secret key must be one line of 1 to {MAX_TOKEN_BYTES} bytes"
        ));
    }
    if certificates.as_ref().is_some_and(|pem| pem.len() > MAX_CERTIFICATES_BYTES) {
        return Err(format!("the CA file can have at most {MAX_CERTIFICATES_BYTES} bytes"));
    }
    let Some(endpoint) = settings.endpoint.s3() else {
        return Transport::new(settings, token).map(drop);
    };
    if !users.is_empty()
        || settings.refuses_when_full
        || *max_backlog != targets::DEFAULT_MAX_BACKLOG
    {
        return Err("an S3 target has no users, and its queue has no limit".to_owned());
    }
    RemoteBucket::new(endpoint, token, certificates.as_deref()).map(drop)
}
