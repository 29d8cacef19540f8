//! The operations on buckets themselves, and on their versioning.

use axum::response::{IntoResponse, Response};
use dulse_s3_store::{
    auth::{
        authorize::Resource,
        bucket_rules::BucketRules,
        decision::{Decision, Grant},
        identities::find_user,
        policy::action::Action,
        principals::User,
    },
    error::{Error, Result},
    metadata::{
        access::identity::Dialect,
        bucket::buckets,
        dialect, keys,
        object::object_lock,
        rows::{Bucket, Versioning},
        xml::Element,
    },
};
use http::{StatusCode, header};

use super::settings::stored_form;
use crate::api::{
    authorization::{
        access::{decide, may_share, require},
        bucket_access::{apply_ownership, parse_ownership},
        grants,
    },
    context::Context,
    documents::{
        schema::{Schema, parent, text},
        xml_body::{malformed, required_document},
    },
    errors::{S3Error, S3Result, s3_error},
    object::tagging::{TAGGING, check_bucket_tags},
    response::xml::respond,
};

const MAX_LISTED: i32 = 10_000;
/// The region that responses report. Requests may name any region.
pub(in crate::api) const REGION: &str = "us-east-1";
const VERSIONING: Schema = parent("VersioningConfiguration", &[text("Status"), text("MfaDelete")]);

pub(in crate::api) async fn create(cx: &Context) -> S3Result<Response> {
    let has_object_lock = cx.switch("x-amz-bucket-object-lock-enabled")?;
    let rules = BucketRules::of_new_bucket(&cx.principal);
    let mut bucket =
        Bucket { created_ms: cx.store().now().await?.latest_ms(), ..rules.bucket.clone() };
    if may_share(cx, Action::CreateBucket, Resource::bucket(&cx.head.bucket, &rules))?
        && !grants::stays_private(cx).await?
    {
        bucket.acl = grants::in_headers(cx, &bucket.owner, &bucket).await?;
    }
    if let Some(name) = cx.declared_header("x-amz-object-ownership") {
        apply_ownership(&mut bucket, Some(parse_ownership(name)?))?;
    }
    if has_object_lock {
        object_lock::enable(&mut bucket);
    }
    let configuration = cx.document.as_ref();
    configuration.map_or(Ok(()), |configuration| configure(&mut bucket, configuration))?;
    let is_new = match buckets::create(cx.store(), &cx.head.bucket, &bucket).await {
        Err(Error::BucketAlreadyExists) if is_as_good_as_owned(cx).await? => {
            return Err(already_owned(cx));
        }
        created => created?,
    };
    // AWS lets an owner repeat CreateBucket only in us-east-1. MinIO never does, and scripts rely
    // on that.
    let region = configuration.and_then(|it| it.text_of("LocationConstraint")).unwrap_or_default();
    if !is_new
        && (!["", REGION].contains(&region) || dialect::read(cx.store()).await? == Dialect::Minio)
    {
        return Err(already_owned(cx));
    }
    Ok([(header::LOCATION, format!("/{}", cx.head.bucket))].into_response())
}

/// Whether CreateBucket should report an existing bucket as the caller's own. Applications create
/// their bucket at each start, and continue only if it is theirs. MinIO's users count as owners,
/// because MinIO has no ownership. So does a user with the owner's name, unless only ownership
/// would give that user access.
async fn is_as_good_as_owned(cx: &Context) -> Result<bool> {
    let owner = buckets::find(cx.store(), &cx.head.bucket).await?.owner;
    // An import does not know the root key, so it assigns its buckets to another administrator.
    if cx.principal.user_name().is_some_and(|name| cx.gateway.identities.is_configured(name))
        && find_user(cx.store(), &owner).await?.is_some_and(|user| user.is_administrator())
    {
        return Ok(true);
    }
    let is_namesake = |user: &User| user.name == owner && !user.has_own_buckets();
    Ok(cx.principal.is_from_minio() || cx.principal.user().is_some_and(is_namesake))
}

fn already_owned(cx: &Context) -> S3Error {
    s3_error!(
        BucketAlreadyOwnedByYou,
        "cannot create bucket {}: you already own it",
        cx.head.bucket
    )
}

/// HeadBucket. Authorization has already checked that the bucket exists.
pub(in crate::api) async fn head() -> S3Result<Response> {
    Ok([("x-amz-bucket-region", REGION)].into_response())
}

/// GetBucketLocation. The location is empty, which is how S3 reports us-east-1.
pub(in crate::api) async fn location() -> S3Result<Response> {
    Ok(respond("LocationConstraint", |_| {}))
}

pub(in crate::api) async fn delete(cx: &Context) -> S3Result<Response> {
    buckets::delete(cx.store(), &cx.head.bucket).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

fn configure(bucket: &mut Bucket, configuration: &Element) -> S3Result<()> {
    if configuration.name != "CreateBucketConfiguration" {
        return Err(malformed("its root must be CreateBucketConfiguration"));
    }
    if configuration.child("Location").or(configuration.child("Bucket")).is_some() {
        return Err(s3_error!(NotImplemented, "directory buckets are not implemented"));
    }
    configuration.check_children(&["LocationConstraint", "Tags"]).map_err(malformed)?;
    if let Some(tags) = configuration.child("Tags").filter(|tags| !tags.children.is_empty()) {
        let tag = |(key, value)| {
            Element::parent("Tag", [Element::leaf("Key", key), Element::leaf("Value", value)])
        };
        let set = Element::parent("TagSet", tags.tags().map_err(malformed)?.into_iter().map(tag));
        let tagging = Element::parent(TAGGING.schema.name, [set]);
        check_bucket_tags(&tagging)?;
        bucket.settings.insert(tagging.name.clone(), stored_form(tagging));
    }
    Ok(())
}

/// Whether ListBuckets shows a bucket because the caller's own permissions cover it. Buckets that
/// other owners share by ACL or bucket policy are not listed.
fn is_listed(cx: &Context, name: &str, bucket: Bucket) -> S3Result<bool> {
    let rules = BucketRules { bucket, policy: None };
    let may = |action| {
        let decision = decide(cx, action, Resource::bucket(name, &rules), None);
        decision.map(|it| matches!(it, Decision::Allowed(by) if !matches!(by, Grant::BucketAcl)))
    };
    Ok(may(Action::ListBucket)? || may(Action::GetBucketLocation)?)
}

/// ListBuckets. Returns all buckets to a caller with `s3:ListAllMyBuckets`, and otherwise only
/// those that the caller's own permissions cover.
pub(in crate::api) async fn list(cx: &Context) -> S3Result<Response> {
    let limit = match cx.integer("max-buckets")?.unwrap_or(MAX_LISTED) {
        limit @ 1.. => limit.min(MAX_LISTED).unsigned_abs() as usize,
        limit => {
            let error = s3_error!(InvalidArgument, "max-buckets must be positive");
            return Err(error.with_argument("max-buckets", limit));
        }
    };
    let lists_all = match decide(cx, Action::ListAllMyBuckets, Resource::default(), None)? {
        Decision::NotAllowed | Decision::OutsideSession | Decision::OutsideKey => false,
        Decision::Denied(_, statement) if statement.dialect == Dialect::Minio => false,
        _ => require(cx, Action::ListAllMyBuckets, Resource::default()).map(|()| true)?,
    };
    let prefix = cx.head.query.get("prefix");
    let from = cx.head.query.get("continuation-token").map(|last| keys::bucket(last) + "\0");
    let walk = cx.store().walk(keys::bucket(prefix.unwrap_or_default()));
    let mut walk = walk.starting_at(from.unwrap_or_default());
    let mut buckets = Vec::<(String, u64)>::new();
    let mut continuation_token = None;
    while let Some(row) = walk.next::<Bucket>().await? {
        let name = keys::name_of(&row.key);
        let created_ms = row.value.created_ms;
        if !lists_all && !is_listed(cx, name, row.value)? {
            continue;
        }
        if buckets.len() == limit {
            continuation_token = buckets.last().map(|(name, _)| name.clone());
            break;
        }
        buckets.push((name.to_owned(), created_ms));
    }
    Ok(respond("ListAllMyBucketsResult", |xml| {
        if let Some(name) = cx.principal.user_name() {
            xml.user("Owner", name);
        }
        xml.open("Buckets");
        for (name, created_ms) in buckets {
            xml.open("Bucket")
                .text("Name", &name)
                .time("CreationDate", created_ms)
                .text("BucketRegion", REGION)
                .close("Bucket");
        }
        xml.close("Buckets")
            .optional("ContinuationToken", continuation_token)
            .optional("Prefix", prefix);
    }))
}

pub(in crate::api) async fn put_versioning(cx: &Context) -> S3Result<Response> {
    let configuration = required_document(cx, &VERSIONING)?;
    if configuration.text_of("MfaDelete").is_some() {
        return Err(s3_error!(
            NotImplemented,
            "MFA delete is not implemented: use object lock to protect versions"
        ));
    }
    let versioning = match configuration.text_of("Status") {
        Some("Enabled") => Versioning::Enabled,
        Some("Suspended") => Versioning::Suspended,
        _ => {
            return Err(s3_error!(
                MalformedXML,
                "the versioning Status must be Enabled or Suspended"
            ));
        }
    };
    buckets::set_versioning(cx.store(), &cx.head.bucket, versioning).await?;
    Ok(Response::default())
}

pub(in crate::api) async fn versioning(cx: &Context) -> S3Result<Response> {
    let status = cx.auth_state.rules.bucket.versioning.map(|versioning| match versioning {
        Versioning::Enabled => "Enabled",
        Versioning::Suspended => "Suspended",
    });
    Ok(respond(VERSIONING.name, |xml| {
        xml.optional("Status", status);
    }))
}
