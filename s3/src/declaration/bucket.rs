//! Compares a bucket with its declaration, and applies the differences.

use dulse_catalog::Problem;
use dulse_s3_gateway::api::{
    bucket::{
        setting_table::TAGGING,
        thumbnail_tag::{self, AllowedThumbnails},
    },
    check_bucket_name,
};
use dulse_s3_store::{
    auth::{
        admission,
        identities::Identities,
        policy::{arn::split_principal, minio_bucket::ignored_statements},
        registry::invalid,
    },
    error::{Error, Result},
    metadata::{
        access::{
            bucket_policies,
            identity::{Dialect, IdentityKind},
        },
        bucket::{buckets, usage},
        dialect,
        object::object_lock,
        rows::{Bucket, Metering, Quota, Versioning},
        store::Store,
    },
};
use dulse_shared::wire::Code;

use super::{
    declared::{Declaration, DeclaredBucket},
    documents,
    entity::applicable_labels,
};

/// Returns the changes that applying the declaration would make, and the bucket's undeclared
/// settings, which are kept.
pub(super) async fn plan(
    store: &Store,
    identities: &Identities,
    all: &Declaration,
    declared: &DeclaredBucket,
) -> Result<(Vec<&'static str>, Vec<String>), Problem> {
    check_bucket_name(&declared.name).map_err(|text| Problem::new(Code::BadRequest, text))?;
    let (is_new, (stored, policy)) = match bucket_policies::find(store, &declared.name).await {
        Err(Error::NoSuchBucket) => (true, Default::default()),
        found => (false, found?),
    };
    let mut wanted_policy = None;
    if let Some(text) = policy_of(declared) {
        let (parsed, row) = admission::for_bucket(store, text, &declared.name).await?;
        wanted_policy = Some(row);
        // As on AWS, a public access block refuses only new policies, not the one already stored.
        if wanted_policy != policy {
            admission::check_public_access_block(&parsed, &stored)?;
            admission::check_denials(store, text).await?;
        }
        for name in parsed.denied_users() {
            let is_role = |role: &String| split_principal(name) == (IdentityKind::Role, role);
            if all.users.iter().all(|user| user.name != name)
                && !all.roles.iter().any(|it| is_role(&it.name))
            {
                identities.require_denied_user(store, name).await?;
            }
        }
    }
    let mut wanted = stored.clone();
    set_versioning_and_lock(&mut wanted, declared)?;
    set_documents(store, &mut wanted, declared)?;
    let mut changes = Vec::from_iter(applicable_labels([
        (is_new, "create"),
        (wanted.versioning != stored.versioning, "set versioning"),
        (
            object_lock::is_enabled(&wanted) != object_lock::is_enabled(&stored),
            "enable object lock",
        ),
        (quota_of(declared, stored.quota) != stored.quota, "set quota"),
        (
            declared.policy.is_some() && wanted_policy.is_some() && wanted_policy != policy,
            "set policy",
        ),
        (declared.policy.is_some() && wanted_policy.is_none() && policy.is_some(), "remove policy"),
    ]));
    let mut undeclared = Vec::new();
    if declared.policy.is_none() && policy.is_some() {
        undeclared.push("policy".to_owned());
    }
    for document in documents::of(declared) {
        if document.stored_in(&wanted) != document.stored_in(&stored) {
            changes.push(document.declared_as.change);
        } else if document.json.is_none() && document.stored_in(&stored).is_some() {
            undeclared.push(document.declared_as.label.to_owned());
        }
    }
    let thumbnails = thumbnail_tag::value_of(&stored)?;
    if thumbnail_tag::value_of(&wanted)? != thumbnails {
        changes.push("set thumbnails");
    } else if declared.thumbnails.is_none() && thumbnails.is_some() {
        undeclared.push("thumbnails".to_owned());
    }
    let has_other_owner =
        !stored.owner.is_empty() && identities.administrator(store).await? != stored.owner;
    undeclared.extend(has_other_owner.then(|| format!("owner {}", stored.owner)));
    Ok((changes, undeclared))
}

/// A warning for each statement of the declared policy that the store's dialect ignores.
pub(super) async fn warnings(store: &Store, declared: &DeclaredBucket) -> Result<Vec<String>> {
    let Some(text) = policy_of(declared) else { return Ok(Vec::new()) };
    if dialect::read(store).await? == Dialect::Aws {
        return Ok(Vec::new());
    }
    let warning = |label| {
        format!(
            "statement {label} of the policy has no effect, because in MinIO's dialect a bucket \
             policy applies only to anonymous requests: put it in the user's policy"
        )
    };
    Ok(ignored_statements(text).map_err(Error::MalformedPolicy)?.into_iter().map(warning).collect())
}

pub(super) async fn apply(
    store: &Store,
    identities: &Identities,
    declared: &DeclaredBucket,
) -> Result<()> {
    let name = &declared.name;
    if buckets::find(store, name).await == Err(Error::NoSuchBucket) {
        let now = store.now().await?;
        let owner = identities.administrator(store).await?;
        let mut bucket = Bucket { created_ms: now.latest_ms(), owner, ..Bucket::default() };
        set_versioning_and_lock(&mut bucket, declared)?;
        match buckets::create(store, name, &bucket).await {
            Ok(_) | Err(Error::BucketAlreadyExists | Error::BucketAlreadyOwned) => {}
            Err(error) => return Err(error),
        }
    }
    let set = |bucket: &mut Bucket| {
        set_versioning_and_lock(bucket, declared)?;
        set_documents(store, bucket, declared)
    };
    buckets::edit(store, name, set).await?;
    let stored = buckets::find(store, name).await?.quota;
    if quota_of(declared, stored) != stored {
        usage::set_quota(store, name, quota_of(declared, stored)).await?;
    }
    match declared.policy.as_deref() {
        None => Ok(()),
        Some("") => bucket_policies::set(store, name, None, |_| Ok(())).await,
        Some(text) => {
            let (policy, row) = admission::for_bucket(store, text, name).await?;
            if bucket_policies::find(store, name).await?.1.as_ref() == Some(&row) {
                return Ok(());
            }
            let check = |bucket: &Bucket| admission::check_public_access_block(&policy, bucket);
            bucket_policies::set(store, name, Some(&row), check).await
        }
    }
}

/// Removes from `declared` the settings that the bucket's current state rules out, and logs them.
/// One bucket must not fail a gateway's start, and its owner may have enabled object lock or
/// replication.
pub(crate) async fn adapt_to_start(
    store: &Store,
    declared: &mut DeclaredBucket,
) -> Result<(), Problem> {
    let name = &declared.name;
    let mut stored = match buckets::find(store, name).await {
        Err(Error::NoSuchBucket) => return Ok(()),
        found => found?,
    };
    let quota = quota_of(declared, stored.quota);
    if quota.is_some() && quota != stored.quota && stored.metering != Metering::Exact {
        tracing::error!(
            "S3: bucket {name} keeps its quota, because its usage is being counted: run `dulse s3 apply` later"
        );
        (declared.quota, declared.quota_versions) = (None, None);
    }
    if let Err(cause) = set_versioning_and_lock(&mut stored, declared) {
        tracing::error!("S3: bucket {name} keeps its versioning and object lock: {cause}");
        (declared.versioning, declared.object_lock) = (None, None);
    }
    // A malformed value is the file's fault. A valid one fails if the bucket has too many tags.
    if declared.thumbnails.as_ref().is_some_and(|it| it.parse::<AllowedThumbnails>().is_ok())
        && let Err(cause) = set_thumbnails(store, &mut stored, declared)
    {
        tracing::error!("S3: bucket {name} keeps its tags: {cause}");
        declared.thumbnails = None;
    }
    Ok(())
}

fn set_versioning_and_lock(bucket: &mut Bucket, declared: &DeclaredBucket) -> Result<()> {
    match (declared.object_lock, object_lock::is_enabled(bucket)) {
        (Some(true), false) => object_lock::enable(bucket),
        (Some(false), true) => {
            return Err(Error::InvalidBucketState("object lock cannot be disabled"));
        }
        _ => {}
    }
    match (declared.versioning, bucket.versioning) {
        (Some(true), _) => buckets::change_versioning(bucket, Versioning::Enabled),
        (Some(false), Some(_)) => buckets::change_versioning(bucket, Versioning::Suspended),
        (Some(false), None) | (None, _) => Ok(()),
    }
}

/// Returns `stored` with the declared settings applied, except for the policy.
pub(super) fn wanted(store: &Store, stored: &Bucket, declared: &DeclaredBucket) -> Result<Bucket> {
    let mut wanted = Bucket { quota: quota_of(declared, stored.quota), ..stored.clone() };
    set_versioning_and_lock(&mut wanted, declared)?;
    set_documents(store, &mut wanted, declared)?;
    Ok(wanted)
}

fn set_documents(store: &Store, bucket: &mut Bucket, declared: &DeclaredBucket) -> Result<()> {
    documents::of(declared).try_for_each(|document| document.set(store, bucket))?;
    set_thumbnails(store, bucket, declared)
}

fn set_thumbnails(store: &Store, bucket: &mut Bucket, declared: &DeclaredBucket) -> Result<()> {
    let Some(value) = declared.thumbnails.as_deref() else { return Ok(()) };
    if thumbnail_tag::value_of(bucket)?.as_deref() == Some(value).filter(|it| !it.is_empty()) {
        return Ok(());
    }
    let Some(tagging) = thumbnail_tag::tagging_with(bucket, value)? else {
        bucket.settings.remove(TAGGING.root());
        return Ok(());
    };
    let xml = TAGGING.admit(store, tagging);
    let xml = xml.map_err(|cause| invalid(format!("cannot set thumbnails: {cause}")))?;
    bucket.settings.insert(TAGGING.root().to_owned(), xml);
    Ok(())
}

fn policy_of(declared: &DeclaredBucket) -> Option<&str> {
    declared.policy.as_deref().filter(|text| !text.is_empty())
}

fn quota_of(declared: &DeclaredBucket, stored: Option<Quota>) -> Option<Quota> {
    let stored = stored.unwrap_or_default();
    let mut quota = declared.quota.unwrap_or(stored);
    quota.max_versions =
        declared.quota_versions.unwrap_or(quota.max_versions.or(stored.max_versions));
    Some(quota).filter(|quota| *quota != Quota::default())
}
