//! Authorizes each request: reads what the decision depends on, finds the actions, and asks `auth`.

use dulse_s3_store::{
    auth::{
        authorize::{Resource, authorize, is_exempt_from_bucket_policy},
        bucket_rules::BucketRules,
        decision::Decision,
        listable::listable_prefixes,
        policy::{
            action::{AclNeed, Action},
            arn::ACCOUNT,
            minio_actions::OnMinio,
        },
        requirements::{compares_etag, for_sharing, implied},
    },
    error::{Error, Result},
    metadata::{
        bucket::buckets,
        events::kind::Kind,
        keys::ObjectPath,
        object::{
            history::EtagPattern,
            objects::{self, Found},
            upload_rows::UploadRows,
            uploads,
        },
        rows::{Bucket, Object, ObjectMetadata, WEBSITE_SETTING},
    },
};
use http::Method;

use super::{
    condition_keys::RequestKeys,
    denial::{enforce, with_listable_prefixes},
};
use crate::api::{
    context::Context,
    errors::{S3Error, S3Result},
    request::operation::Access,
};

pub(in crate::api) const BYPASS: &str = "x-amz-bypass-governance-retention";

/// Authorizes the request. Stores the rows that it read in the context, so that the handler acts on
/// what was authorized.
pub(in crate::api) async fn check(cx: &mut Context) -> S3Result<()> {
    let name = cx.operation.name;
    match cx.operation.access {
        Access::Signed | Access::NewBucket if cx.principal.access_key().is_none() => {
            return Err(S3Error::denied(format!("the operation {name} requires a signed request")));
        }
        Access::Signed | Access::Read => return Ok(()),
        Access::NewBucket => return check_new_bucket(cx),
        Access::NewObject => check_new_object(cx).await?,
        Access::Bucket(action) => Box::pin(check_bucket(cx, action)).await?,
        Access::Upload(action) => Box::pin(check_upload(cx, action)).await?,
        Access::Version(action) => Box::pin(check_version(cx, action)).await?,
        Access::Delete => Box::pin(check_delete(cx)).await?,
    }
    if ["if-match", "if-none-match"]
        .iter()
        .any(|name| cx.declared_header(name).is_some_and(compares_etag))
    {
        Box::pin(require_reading(cx, &cx.head.key, cx.version_id())).await?;
    }
    check_owner(cx, &cx.head.bucket, &cx.auth_state.rules.bucket, "x-amz-expected-bucket-owner")
}

async fn read_rules(cx: &Context, name: &str) -> Result<BucketRules> {
    cx.gateway.policies.rules(cx.store(), name, buckets::find(cx.store(), name).await?).await
}

async fn check_bucket(cx: &mut Context, action: Action) -> S3Result<()> {
    let bucket = buckets::find(cx.store(), &cx.head.bucket).await?;
    // A caller who may replace the policy can do so even if the stored policy cannot be parsed.
    cx.auth_state.rules = if is_exempt_from_bucket_policy(&cx.principal, action, &bucket) {
        BucketRules { bucket, policy: None }
    } else {
        cx.gateway.policies.rules(cx.store(), &cx.head.bucket, bucket).await?
    };
    // Tools describe a bucket with only the permission of HeadBucket, and an empty configuration
    // reveals no more than HeadBucket does.
    let reads_nothing = match action {
        Action::GetBucketNotification => cx.auth_state.rules.bucket.notifications.is_empty(),
        Action::GetReplicationConfiguration => cx.auth_state.rules.bucket.replication.is_none(),
        Action::GetBucketWebsite => {
            !cx.auth_state.rules.bucket.settings.contains_key(WEBSITE_SETTING)
        }
        _ => false,
    };
    if reads_nothing
        && matches!(decide(cx, action, cx.resource(), None)?, Decision::NotAllowed)
        && require(cx, Action::ListBucket, cx.resource().where_minio_asks(action)).is_ok()
    {
        return Ok(());
    }
    let resource = Resource { on_minio: cx.operation.on_minio, ..cx.resource() };
    if let Err(denial) = require(cx, action, resource) {
        if !cx.operation.name.starts_with("ListObject") {
            return Err(denial);
        }
        let prefixes = listable_prefixes(&cx.principal, action, resource, &RequestKeys::of(cx));
        return Err(with_listable_prefixes(denial, prefixes));
    }
    require_implied(cx, action, cx.resource(), &RequestKeys::of(cx))
}

fn check_new_bucket(cx: &Context) -> S3Result<()> {
    require(cx, Action::CreateBucket, Resource { rules: None, ..cx.resource() })?;
    let rules = BucketRules::of_new_bucket(&cx.principal);
    let resource = Resource::bucket(&cx.head.bucket, &rules);
    require_implied(cx, Action::CreateBucket, resource, &RequestKeys::of(cx))?;
    let has_lock = is_on(cx, "x-amz-bucket-object-lock-enabled");
    let has_tags = cx.document.as_ref().is_some_and(|it| it.child("Tags").is_some());
    let settings = [
        (has_lock, Action::PutBucketObjectLockConfiguration),
        (has_lock, Action::PutBucketVersioning),
        (has_tags, Action::PutBucketTagging),
    ];
    require_each(cx, settings, resource)
}

async fn check_new_object(cx: &mut Context) -> S3Result<()> {
    let rows = UploadRows::read(cx.store(), cx.path()).await?;
    let bucket = rows.current[0].decode::<Bucket>()?.ok_or(Error::NoSuchBucket)?.value;
    cx.auth_state.rules = cx.gateway.policies.rules(cx.store(), &cx.head.bucket, bucket).await?;
    *cx.auth_state.rows.get_mut() = Some(rows);
    let keys = RequestKeys::of(cx);
    require_with(cx, Action::PutObject, cx.resource(), &keys)?;
    require_implied(cx, Action::PutObject, cx.resource(), &keys)
}

/// Requires permission to read the object, which a conditional write needs because it compares the
/// object's ETag.
async fn require_reading(cx: &Context, key: &str, version_id: Option<&str>) -> S3Result<()> {
    let require_on = |object: Option<&ObjectMetadata>| {
        let mut keys = RequestKeys::of(cx);
        keys.version_id = version_id;
        let resource = Resource { object, ..cx.resource().with_key(key) };
        let write = if cx.operation.access == Access::Delete {
            Action::DeleteObject
        } else {
            Action::PutObject
        };
        // MinIO requires only the write permission, which is already checked.
        let resource = resource.where_minio_asks(write);
        require_with(cx, Action::GetObject.on_version(version_id), resource, &keys)
    };
    if !cx.has_policies() && require_on(None).is_ok() {
        return Ok(());
    }
    match objects::find(cx.store(), ObjectPath { key, ..cx.path() }, version_id).await {
        Err(error) if error.is_absence() => require_on(None),
        found => require_on(Some(&found?.value.metadata)),
    }
}

/// Authorizes a request on a multipart upload. A bucket's ACL lets a writer use only the uploads
/// that the writer initiated.
async fn check_upload(cx: &mut Context, action: Action) -> S3Result<()> {
    cx.auth_state.rules = read_rules(cx, &cx.head.bucket).await?;
    let without_acl = |cx: &Context| {
        require(cx, action, Resource { acl_need: Some(AclNeed::Never), ..cx.resource() })
    };
    if !cx.has_policies() && without_acl(cx).is_ok() {
        return Ok(());
    }
    match uploads::find(cx.store(), cx.path(), cx.upload_id()).await {
        Ok(upload) => {
            cx.auth_state.upload_headers = upload.value.condition_headers;
            let caller = (cx.principal.user_name().unwrap_or_default(), cx.principal.generation());
            if (&*upload.value.initiator, upload.value.initiator_generation) != caller {
                return without_acl(cx);
            }
        }
        // A repeated completion still succeeds, and changes nothing. The upload's headers, which a
        // policy condition may need, are gone, so anyone who may read the object may also get the
        // result.
        Err(Error::NoSuchUpload) if cx.operation.name == "CompleteMultipartUpload" => {
            let Err(denied) = require(cx, action, cx.resource()) else { return Ok(()) };
            return find_readable(cx, cx.path(), None).await.map(drop).or(Err(denied));
        }
        Err(Error::NoSuchUpload) => {}
        Err(error) => return Err(error.into()),
    }
    require(cx, action, cx.resource())
}

async fn check_version(cx: &mut Context, action: Action) -> S3Result<()> {
    let action = action.on_version(cx.version_id());
    let Found { bucket, version } =
        match objects::find_with_bucket(cx.store(), cx.path(), cx.version_id()).await {
            Ok(found) => found,
            Err(error) => {
                cx.auth_state.rules = read_rules(cx, &cx.head.bucket).await?;
                require(cx, action, cx.resource())?;
                // The handler reports this error, after it has validated the request.
                cx.auth_state.version = Some(Box::new(Err(error)));
                return Ok(());
            }
        };
    cx.auth_state.rules = cx.gateway.policies.rules(cx.store(), &cx.head.bucket, bucket).await?;
    require_on_version(cx, action, &version.value.metadata)?;
    cx.auth_state.version = Some(Box::new(Ok(version.value)));
    Ok(())
}

fn require_on_version(cx: &Context, action: Action, metadata: &ObjectMetadata) -> S3Result<()> {
    require(cx, action, cx.resource().with_object(metadata))?;
    require_each(cx, [(is_on(cx, BYPASS), Action::BypassGovernanceRetention)], cx.resource())
}

/// Changes the metadata of the version that the request names. Authorization is repeated against
/// the version that the commit reads.
pub(in crate::api) async fn edit_version(
    cx: &Context,
    change: impl Fn(&mut ObjectMetadata) -> Result<()>,
) -> S3Result<Object> {
    let Access::Version(action) = cx.operation.access else {
        return Err(Error::internal("this operation does not change a version").into());
    };
    let kind = match action {
        Action::PutObjectTagging => Kind::PutTags,
        Action::DeleteObjectTagging => Kind::DeleteTags,
        Action::PutObjectAcl => Kind::Acl,
        Action::PutObjectRetention => Kind::Retention,
        Action::PutObjectLegalHold => Kind::LegalHold,
        _ => return Err(Error::internal("this operation has no kind of event").into()),
    };
    let authorized_change = |metadata: &mut ObjectMetadata| {
        require_on_version(cx, action.on_version(cx.version_id()), metadata)?;
        Ok(change(metadata)?)
    };
    objects::edit(cx.store(), cx.path(), cx.version_id(), kind, authorized_change).await
}

/// Authorizes DeleteObject or DeleteObjects. Without a policy all keys of DeleteObjects get the
/// same decision, so the request can be denied before its body is read.
async fn check_delete(cx: &mut Context) -> S3Result<()> {
    cx.auth_state.rules = read_rules(cx, &cx.head.bucket).await?;
    match cx.head.method {
        Method::DELETE => require_deleting(cx, &cx.head.key, cx.version_id(), None),
        _ if cx.has_policies() => Ok(()),
        _ => require_deleting(cx, "*", None, None),
    }
}

/// Authorizes the deletion of one key of a DeleteObjects request.
pub(in crate::api) async fn require_delete(
    cx: &Context,
    key: &str,
    version_id: Option<&str>,
    if_match: Option<&EtagPattern>,
) -> S3Result<()> {
    let etag = if_match.and_then(|pattern| match pattern {
        EtagPattern::Any => Some("*"),
        EtagPattern::OneOf(etags) => etags.first().map(String::as_str),
    });
    require_deleting(cx, key, version_id, etag)?;
    match if_match {
        Some(EtagPattern::OneOf(_)) => Box::pin(require_reading(cx, key, version_id)).await,
        _ => Ok(()),
    }
}

fn require_deleting(
    cx: &Context,
    key: &str,
    version_id: Option<&str>,
    if_match: Option<&str>,
) -> S3Result<()> {
    let resource = cx.resource().with_key(key);
    let mut keys = RequestKeys::of(cx);
    (keys.version_id, keys.if_match) = (version_id, if_match);
    require_with(cx, Action::DeleteObject.on_version(version_id), resource, &keys)?;
    // MinIO requires the bypass permission only where a lock could block the deletion.
    let resource = version_id.map_or(resource.where_minio_asks(Action::DeleteObject), |_| resource);
    if is_on(cx, BYPASS) {
        require_with(cx, Action::BypassGovernanceRetention, resource, &keys)
    } else {
        Ok(())
    }
}

fn is_on(cx: &Context, header: &str) -> bool {
    cx.declared_header(header).is_some_and(|value| !value.eq_ignore_ascii_case("false"))
}

pub(super) fn check_owner(cx: &Context, name: &str, bucket: &Bucket, header: &str) -> S3Result<()> {
    let is_owner = |id: &str| id == bucket.owner || id == ACCOUNT;
    if cx.head.header(header).is_none_or(is_owner) {
        Ok(())
    } else {
        Err(S3Error::denied(format!(
            "the account ID in the {header} header does not match the owner of \
             bucket {name}"
        )))
    }
}

/// Finds a version and checks that the caller may read it. For a GET, removes the tags and locks
/// that the caller may not see. Only a caller who may list the key learns that the version does not
/// exist.
pub(in crate::api) async fn find_readable(
    cx: &Context,
    path: ObjectPath<'_>,
    version_id: Option<&str>,
) -> S3Result<Found> {
    let Found { bucket, mut version } =
        match objects::find_with_bucket(cx.store(), path, version_id).await {
            Ok(found) => found,
            // The object may be public, so an outage must not become a 403.
            Err(error @ Error::Cluster(_)) => return Err(error.into()),
            Err(error) => return Err(Box::pin(disclose(cx, path, version_id, error)).await),
        };
    let rules = cx.gateway.policies.rules(cx.store(), path.bucket, bucket).await?;
    let resource = Resource::bucket(path.bucket, &rules)
        .with_key(path.key)
        .with_object(&version.value.metadata);
    let mut keys = RequestKeys::of(cx);
    let operation = cx.operation.name;
    keys.version_id = version_id;
    let action = match operation {
        "GetObjectAttributes" => Action::GetObjectAttributes.on_version(version_id),
        _ => Action::GetObject.on_version(version_id),
    };
    require_implied(cx, action, resource, &keys)?;
    require_with(cx, action, resource, &keys)?;
    let metadata = &version.value.metadata;
    if operation == "CopyObject" && !cx.replaces_tags() && !metadata.tags.is_empty() {
        let source = resource.where_minio_asks(Action::GetObject);
        require_with(cx, Action::GetObjectTagging.on_version(version_id), source, &keys)?;
        let tags: Vec<_> = metadata.tags.clone().into_iter().collect();
        let mut keys = RequestKeys::of(cx);
        keys.copied_tags = Some(&tags);
        require_with(cx, Action::PutObject, cx.resource(), &keys)?;
        require_with(
            cx,
            Action::PutObjectTagging,
            cx.resource().where_minio_asks(Action::PutObject),
            &keys,
        )?;
    }
    if cx.operation.access == Access::Read {
        let is_hidden = |is_present: bool, action: Action| -> S3Result<bool> {
            let asked = if action == Action::GetObjectTagging { Action::GetObject } else { action };
            let resource = resource.where_minio_asks(asked);
            Ok(is_present && !decide(cx, action, resource, version_id)?.is_allowed())
        };
        let hides_tags = is_hidden(!metadata.tags.is_empty(), Action::GetObjectTagging)?;
        let hides_retention = is_hidden(metadata.retention.is_some(), Action::GetObjectRetention)?;
        let hides_hold = is_hidden(metadata.has_legal_hold, Action::GetObjectLegalHold)?;
        let metadata = &mut version.value.metadata;
        metadata.tags.retain(|_, _| !hides_tags);
        metadata.retention.take_if(|_| hides_retention);
        metadata.has_legal_hold &= !hides_hold;
    }
    let header = match cx.operation.access {
        Access::Read => "x-amz-expected-bucket-owner",
        _ => "x-amz-source-expected-bucket-owner",
    };
    check_owner(cx, path.bucket, &rules.bucket, header)?;
    Ok(Found { bucket: rules.bucket, version })
}

/// Chooses the error for a failed lookup: `error` itself if the caller may list the key, otherwise
/// AccessDenied, so that a missing object looks like an unreadable one.
async fn disclose(
    cx: &Context,
    path: ObjectPath<'_>,
    version_id: Option<&str>,
    error: Error,
) -> S3Error {
    let rules = match read_rules(cx, path.bucket).await {
        Ok(rules) => rules,
        Err(error) => return error.into(),
    };
    let resource = Resource::bucket(path.bucket, &rules);
    let mut keys = RequestKeys::of(cx);
    (keys.prefix, keys.version_id) = (Some(path.key), version_id);
    let on_minio: &[Action] = match cx.operation.name {
        "GetObjectAttributes" => {
            &[Action::GetObject, Action::GetObjectAttributes, Action::ListBucket]
        }
        _ => &[Action::GetObject],
    };
    let may_list = |asked: &Action| {
        let listed = Resource { on_minio: OnMinio::AsksOnKey(*asked, path.key), ..resource };
        require_with(cx, Action::ListBucket, listed, &keys).is_ok()
    };
    if on_minio.iter().all(may_list) {
        return error.into();
    }
    let action = Action::GetObject.on_version(version_id);
    let resource = resource.with_key(path.key);
    require_with(cx, action, resource, &keys).err().unwrap_or_else(|| {
        S3Error::denied(format!(
            "the object is not readable, or does not exist and {} may not list the \
             bucket",
            cx.principal
        ))
    })
}

/// Evaluates an optional permission, for data that a response omits when it is denied. An aborted
/// evaluation fails the whole request, because the caller could not otherwise tell that data is
/// missing.
pub(in crate::api) fn decide<'a>(
    cx: &'a Context,
    action: Action,
    resource: Resource<'a>,
    version_id: Option<&str>,
) -> S3Result<Decision<'a>> {
    let mut keys = RequestKeys::of(cx);
    keys.version_id = version_id;
    keys.lists_top_level = cx.operation.access == Access::Signed
        && action != Action::ListAllMyBuckets
        && cx.principal.is_from_minio();
    match authorize(&cx.principal, action.on_version(version_id), resource, &keys) {
        Decision::Aborted(cause) => Err(S3Error::denied(cause)),
        decision => Ok(decision),
    }
}

/// Whether the ACL in the request's headers takes effect on the bucket or object that the request
/// creates.
pub(in crate::api) fn may_share(
    cx: &Context,
    action: Action,
    resource: Resource<'_>,
) -> S3Result<bool> {
    match for_sharing(action, resource, &RequestKeys::of(cx)) {
        Some((action, resource)) => Ok(decide(cx, action, resource, None)?.is_allowed()),
        None => Ok(true),
    }
}

pub(in crate::api) fn require(
    cx: &Context,
    action: Action,
    resource: Resource<'_>,
) -> S3Result<()> {
    require_with(cx, action, resource, &RequestKeys::of(cx))
}

fn require_each<const N: usize>(
    cx: &Context,
    actions: [(bool, Action); N],
    resource: Resource<'_>,
) -> S3Result<()> {
    let mut needed = actions.into_iter().filter(|(is_needed, _)| *is_needed);
    needed.try_for_each(|(_, action)| require(cx, action, resource))
}

fn require_with(
    cx: &Context,
    action: Action,
    resource: Resource<'_>,
    keys: &RequestKeys<'_>,
) -> S3Result<()> {
    let decision = authorize(&cx.principal, action, resource, keys);
    enforce(decision, &cx.principal, action, resource, &cx.auth_state.work)
}

fn require_implied(
    cx: &Context,
    action: Action,
    resource: Resource<'_>,
    keys: &RequestKeys<'_>,
) -> S3Result<()> {
    let mut needed = implied(action, resource, keys).into_iter();
    needed.try_for_each(|(action, resource)| require_with(cx, action, resource, keys))
}
