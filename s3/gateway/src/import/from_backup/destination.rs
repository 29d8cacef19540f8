//! Creates the receiving bucket, or decides that an existing one may receive the objects.
//!
//! A bucket that a restore creates is *unfinished* until all of the backup's bucket is in it. Only
//! then does it count as an existing bucket, so an interrupted restore continues with the versions
//! and ACLs. Its row says so by naming its own creation time as that of its accepted source, which
//! no import does.

use dulse_s3_store::{
    auth::{identities::find_user, registry::missing},
    error::Error,
    metadata::{
        access::{
            acl::Acl,
            bucket_policies::{self, PolicyRow},
            identity::IdentityKind,
            root_keys,
        },
        bucket::{buckets, lifecycle},
        encryption::bucket_default,
        object::object_lock,
        rows::Bucket,
        store::Store,
    },
};
use dulse_shared::shell::ShellCommand;

use super::{
    attempts::in_backup,
    principals::Principals,
    request::{KeyScope, RestoreReport, RestoreRequest},
};
use crate::{
    api::bucket::setting_table::WEBSITE,
    gateway::Gateway,
    import::failure::{ImportFailure, ImportResult},
};

/// The bucket that receives the objects.
pub(super) struct Destination {
    /// The bucket's row. `None` if a dry run would have created it.
    pub(super) bucket: Option<Bucket>,
    /// Whether it gets all versions at their old positions, instead of only the current ones.
    pub(super) takes_history: bool,
    /// Whether the versions keep their ACLs and owners.
    pub(super) takes_acls: bool,
    /// Whether retention and legal holds return. Under another name, they do only if the bucket has
    /// object lock. A new copy has none, because it could otherwise not be deleted for years.
    pub(super) takes_locks: bool,
}

/// The preparation of a [`Destination`].
pub(super) struct Preparation<'a> {
    pub(super) request: &'a RestoreRequest,
    pub(super) report: &'a dyn RestoreReport,
    pub(super) backup: &'a Store,
    pub(super) cluster: &'a Gateway,
    pub(super) principals: &'a Principals<'a>,
    /// The bucket's row in the backup.
    pub(super) original: &'a Bucket,
}

pub(super) fn is_unfinished(bucket: &Bucket) -> bool {
    bucket.accepted_source_ms == Some(bucket.created_ms)
}

/// Whether a bucket has neither a policy nor an ACL.
fn is_unshared(bucket: &Bucket) -> bool {
    bucket.policy_digest.is_none() && bucket.acl == Acl::Private
}

/// Whether two buckets have the same settings that limit what policies and ACLs grant.
fn has_same_restrictions(one: &Bucket, other: &Bucket) -> bool {
    one.ownership == other.ownership && one.public_access_block == other.public_access_block
}

impl Preparation<'_> {
    fn store(&self) -> &Store {
        self.cluster.store()
    }

    pub(super) async fn run(&self) -> ImportResult<Destination> {
        match buckets::find(self.store(), self.request.bucket()).await {
            Err(Error::NoSuchBucket) => self.create().await,
            found => self.accept(found?).await,
        }
    }

    /// Gives the bucket its quota, because an earlier quota would refuse a bucket that had outgrown
    /// it. Ends its unfinished state, unless `is_empty`: an older generation may then still fill it.
    pub(super) async fn finish(&self, confined: &Store, is_empty: bool) -> ImportResult<()> {
        let quota = self.original.quota.filter(|_| !self.request.is_private());
        let change = |bucket: &mut Bucket| {
            if is_unfinished(bucket) {
                bucket.accepted_source_ms.take_if(|_| !is_empty);
                bucket.quota = bucket.quota.or(quota);
            }
            Ok(())
        };
        Ok(buckets::edit(confined, self.request.bucket(), change).await?)
    }

    async fn accept(&self, bucket: Bucket) -> ImportResult<Destination> {
        let Self { request, report, original, .. } = *self;
        let name = request.bucket();
        self.check_recipient(&bucket).await?;
        let is_continued = is_unfinished(&bucket) && bucket.created_ms != original.created_ms;
        let takes_history = is_continued && self.can_take_history(&bucket)?;
        // An ACL may grant more under other restrictions than it did in the backup.
        let takes_acls = !request.is_private()
            && bucket.policy_digest == original.policy_digest
            && has_same_restrictions(&bucket, original);
        if takes_history {
            let acls = if takes_acls {
                "and ACLs"
            } else if request.is_private() {
                "but without ACLs"
            } else {
                "but without ACLs, because its access settings differ from the backup's"
            };
            report.note(format!(
                "continuing the restore of bucket {name}: all versions return with their ids {acls}"
            ));
        }
        let is_namesake = !is_unfinished(&bucket) && bucket.created_ms != original.created_ms;
        // A bucket that an earlier run has restored lacks nothing of this.
        let has_settings = bucket.owner == original.owner
            && bucket.policy_digest == original.policy_digest
            && bucket.versioning == original.versioning
            && bucket.settings.keys().eq(original.settings.keys());
        if is_namesake
            && !has_settings
            && !request.is_private()
            && request.target.scope == KeyScope::Bucket
        {
            report.note(format!(
                "bucket {name} was created after the backup, so it gets only current versions, and \
                 no policy or settings. If it is empty, delete it first to get those too"
            ));
        }
        let takes_locks = !request.is_renamed() || object_lock::is_enabled(&bucket);
        self.report_dropped_locks(takes_locks);
        Ok(Destination { bucket: Some(bucket), takes_history, takes_acls, takes_locks })
    }

    /// Whether an unfinished bucket can take old versions. If it cannot, a restore of the whole
    /// bucket is refused.
    fn can_take_history(&self, bucket: &Bucket) -> ImportResult<bool> {
        let remedy = if bucket.versioning.is_none() && self.original.versioning.is_some() {
            "enable its versioning"
        } else if lifecycle::has_enabled_rules(bucket) {
            "disable its lifecycle rules"
        } else {
            return Ok(true);
        };
        let name = self.request.bucket();
        if self.request.target.scope == KeyScope::Bucket {
            return Err(ImportFailure::Refused(format!(
                "bucket {name} is only partly restored, and cannot take its old versions now: \
                 {remedy}, and repeat the command"
            )));
        }
        self.report.note(format!(
            "only current versions return to bucket {name}: to get all of them, {remedy}"
        ));
        Ok(false)
    }

    /// Refuses an existing bucket in which the objects would reach others than in the backup, unless
    /// `--owner` confirms it.
    async fn check_recipient(&self, bucket: &Bucket) -> ImportResult<()> {
        let request = self.request;
        let owner = &bucket.owner;
        let refuse = |problem: String| {
            Err(ImportFailure::Refused(format!(
                "bucket {} {problem}: name a new bucket with --to, or accept that with \
                 `{}`",
                request.bucket(),
                ShellCommand::only_option("--owner", owner)
            )))
        };
        let other_owner = || refuse(format!("belongs to {owner:?} now"));
        if let Some(named) = &request.owner {
            return if named == owner { Ok(()) } else { other_owner() };
        }
        if !self.has_same_owner(bucket).await? && !self.stands_in_for_owner(bucket).await? {
            return other_owner();
        }
        if is_unshared(bucket) || self.is_shared_as_in_backup(bucket).await? {
            return Ok(());
        }
        refuse(
            "has a policy or an ACL that may give others access to the restored objects".to_owned(),
        )
    }

    /// Whether a bucket's policy and ACL are absent or the backup's, under the same restrictions.
    async fn is_shared_as_in_backup(&self, bucket: &Bucket) -> ImportResult<bool> {
        let original = self.original;
        let surviving_acl = self.principals.surviving_acl(&original.acl).await?;
        Ok(!self.request.is_private()
            && [&None, &original.policy_digest].contains(&&bucket.policy_digest)
            && [&Acl::Private, &original.acl, &surviving_acl].contains(&&bucket.acl)
            && has_same_restrictions(bucket, original))
    }

    async fn has_same_owner(&self, bucket: &Bucket) -> ImportResult<bool> {
        let Self { request, original, .. } = *self;
        let is_same_bucket = bucket.created_ms == original.created_ms;
        Ok(!request.is_foreign
            && bucket.owner == original.owner
            && bucket.owner_generation == original.owner_generation
            && (is_same_bucket || self.principals.is_unchanged(&bucket.owner).await?))
    }

    /// Whether a bucket belongs to an administrator, as a new one would.
    async fn stands_in_for_owner(&self, bucket: &Bucket) -> ImportResult<bool> {
        if self.new_owner().await?.is_some() {
            return Ok(false);
        }
        Ok(match find_user(self.store(), &bucket.owner).await? {
            Some(user) => user.is_administrator(),
            // The root key in a gateway's configuration has no user row.
            None => bucket.owner_generation == 0,
        })
    }

    /// The name and principal generation of a new bucket's owner. `None` for an administrator.
    async fn new_owner(&self) -> ImportResult<Option<(String, u64)>> {
        let Self { request, original, .. } = *self;
        if let Some(name) = &request.owner {
            let generation = match find_user(self.store(), name).await? {
                Some(user) => user.generation,
                None if root_keys::is_recorded(self.store().catalog(), name).await? => 0,
                None => return Err(missing(IdentityKind::User, name).into()),
            };
            return Ok(Some((name.clone(), generation)));
        }
        let is_kept =
            !request.is_private() && self.principals.is_unchanged(&original.owner).await?;
        Ok(is_kept.then(|| (original.owner.clone(), original.owner_generation)))
    }

    async fn create(&self) -> ImportResult<Destination> {
        let store = self.store();
        let name = self.request.bucket();
        let owner = self.new_owner().await?;
        let (mut bucket, policy) = self.settings().await?;
        if let Some(default) = bucket_default::of(&bucket)? {
            default.wrapping_key(&store.keyring)?;
        }
        (bucket.owner, bucket.owner_generation) = match &owner {
            Some(owner) => owner.clone(),
            None => self.administrator().await?,
        };
        let acl = bucket.acl.clone();
        let mut created = None;
        if !self.request.is_dry_run {
            bucket.created_ms = store.now().await?.latest_ms();
            bucket.accepted_source_ms = Some(bucket.created_ms);
            match buckets::create_with_policy(store, name, &bucket, policy.as_ref()).await {
                Ok(true) => created = Some(bucket),
                // Another client was faster. The retry treats its bucket as an existing one.
                Ok(false) | Err(Error::BucketAlreadyExists | Error::BucketAlreadyOwned) => {
                    return Err(Error::Contention.into());
                }
                Err(error) => return Err(error.into()),
            }
        }
        self.report.new_bucket(name, owner.as_ref().map(|(name, _)| name.as_str()));
        self.report_omissions(owner.is_none());
        self.report_sharing(&acl, policy.as_ref());
        let takes_acls = !self.request.is_private();
        let takes_locks = !self.request.is_renamed();
        self.report_dropped_locks(takes_locks);
        Ok(Destination { bucket: created, takes_history: true, takes_acls, takes_locks })
    }

    /// The name and principal generation of an administrator. A gateway's root key may be the only
    /// one, and this process knows it only from the catalog.
    async fn administrator(&self) -> ImportResult<(String, u64)> {
        for name in root_keys::recorded(self.store()).await? {
            if find_user(self.store(), &name).await?.is_none() {
                return Ok((name, 0));
            }
        }
        let name = self.cluster.identities.administrator(self.store()).await?;
        let generation = find_user(self.store(), &name).await?.map_or(0, |user| user.generation);
        Ok((name, generation))
    }

    /// A new bucket's row without its owner and time, and its policy.
    async fn settings(&self) -> ImportResult<(Bucket, Option<PolicyRow>)> {
        let Self { request, original, .. } = *self;
        let mut bucket = Bucket {
            acl: Acl::Private,
            versioning: original.versioning,
            settings: original.settings.clone(),
            ownership: original.ownership,
            public_access_block: original.public_access_block,
            ..Bucket::default()
        };
        lifecycle::disable_rules(&mut bucket);
        if request.is_renamed() {
            bucket.settings.remove(object_lock::SETTING);
        }
        if request.is_private() {
            bucket.settings.remove(WEBSITE.root());
            return Ok((bucket, None));
        }
        let name = &request.target.bucket;
        let (_, policy) = bucket_policies::find(self.backup, name).await.map_err(in_backup)?;
        if let Some(policy) = &policy {
            self.principals.check_policy(name, policy).await?;
        }
        bucket.acl = self.principals.surviving_acl(&original.acl).await?;
        bucket.policy_digest.clone_from(&original.policy_digest);
        Ok((bucket, policy))
    }

    /// Reports the policy and the ACL that a new bucket gets, because they also apply to whatever
    /// is uploaded later.
    fn report_sharing(&self, acl: &Acl, policy: Option<&PolicyRow>) {
        let name = self.request.bucket();
        if let Some(policy) = policy {
            let parsed = serde_json::from_str::<serde_json::Value>(&policy.text);
            let text = parsed.map_or_else(|_| format!("{:?}", policy.text), |it| it.to_string());
            self.report.note(format!("bucket {name} has its policy again: {text}"));
        }
        if *acl != Acl::Private {
            let kind = if acl.is_public() { "public ACL" } else { "ACL" };
            self.report.note(format!("bucket {name} has its {kind} again"));
        }
    }

    fn report_dropped_locks(&self, takes_locks: bool) {
        if !takes_locks && object_lock::is_enabled(self.original) {
            self.report.note(format!(
                "bucket {} has no object lock, so the copies have no retention or legal hold",
                self.request.bucket()
            ));
        }
    }

    /// Reports how a new bucket differs from the backup's.
    fn report_omissions(&self, has_lost_owner: bool) {
        let Self { request, report, original, .. } = *self;
        if request.is_private() {
            report
                .note("the bucket is private: it has no ACLs, policy, website or quota".to_owned());
        } else if has_lost_owner {
            report.note(format!("the bucket's owner {:?} was deleted since", original.owner));
        }
        if lifecycle::has_enabled_rules(original) {
            let text =
                "the lifecycle rules are disabled: review them, and enable those that are right";
            report.note(text.to_owned());
        }
        let unrestored = |what: &str, rule: serde_json::Value| {
            report.note(format!("this {what} is not restored: {rule}"));
        };
        for rule in &original.notifications {
            unrestored("event rule", serde_json::json!(rule));
        }
        if let Some(replication) = &original.replication {
            unrestored("replication configuration", serde_json::json!(replication));
        }
    }
}
