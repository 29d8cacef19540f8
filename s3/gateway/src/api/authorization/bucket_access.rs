//! The operations on a bucket's policy, ownership controls and public access block.

use axum::response::{IntoResponse, Response};
use dulse_s3_store::{
    auth::{admission, policy::document::Policy},
    error::{Error, Result},
    metadata::{
        access::{
            acl::{Acl, Ownership, PublicAccessBlock},
            bucket_policies,
        },
        bucket::buckets,
        rows,
    },
};
use http::{StatusCode, header};

use crate::api::{
    context::Context,
    documents::{
        schema::{Schema, parent, text},
        xml_body::required_document,
    },
    errors::{S3Result, s3_error},
    response::xml::respond,
};

const OWNERSHIP_RULE: Schema = parent("Rule", &[text("ObjectOwnership").required()]);
const OWNERSHIP: Schema = parent("OwnershipControls", &[OWNERSHIP_RULE.required().repeated()]);
const BLOCK: Schema = parent(
    "PublicAccessBlockConfiguration",
    &[
        text("BlockPublicAcls"),
        text("IgnorePublicAcls"),
        text("BlockPublicPolicy"),
        text("RestrictPublicBuckets"),
    ],
);

pub(in crate::api) async fn put_policy(cx: &Context, body: Vec<u8>) -> S3Result<Response> {
    let text = String::from_utf8(body).map_err(|_| "it is not UTF-8".to_owned());
    let text = text.map_err(Error::MalformedPolicy)?;
    let (policy, mut row) = admission::for_bucket(cx.store(), &text, &cx.head.bucket).await?;
    admission::check_denials(cx.store(), &text).await?;
    for name in policy.denied_users() {
        cx.gateway.identities.require_denied_user(cx.store(), name).await?;
    }
    if !row.bindings.is_empty()
        && let Some(old) = edited_policy(cx, &text).await?
    {
        policy.keep_bindings_of(&old, &mut row.bindings);
    }
    let check = |bucket: &rows::Bucket| admission::check_public_access_block(&policy, bucket);
    bucket_policies::set(cx.store(), &cx.head.bucket, Some(&row), check).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// The stored policy that `text` is about to replace. `None` if there is none, if its text is the
/// same, or if it cannot be parsed.
async fn edited_policy(cx: &Context, text: &str) -> Result<Option<Policy>> {
    let stored = match bucket_policies::find(cx.store(), &cx.head.bucket).await {
        Err(Error::Corrupt(_)) => None,
        found => found?.1,
    };
    let Some(row) = stored.filter(|row| row.text != text) else { return Ok(None) };
    Ok(Policy::for_bucket(&row.text, &cx.head.bucket).ok().map(|it| it.bound_to(row.bindings)))
}

pub(in crate::api) async fn policy(cx: &Context) -> S3Result<Response> {
    let (_, row) = bucket_policies::find(cx.store(), &cx.head.bucket).await?;
    let row = row.ok_or_else(|| s3_error!(NoSuchBucketPolicy, "the bucket has no policy"))?;
    Ok(([(header::CONTENT_TYPE, "application/json")], row.text).into_response())
}

pub(in crate::api) async fn delete_policy(cx: &Context) -> S3Result<Response> {
    bucket_policies::set(cx.store(), &cx.head.bucket, None, |_| Ok(())).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// `AllowsPublicWrites` is a dulse extension for the console. It is sent only if it is true.
pub(in crate::api) async fn policy_status(cx: &Context) -> S3Result<Response> {
    let bucket = &cx.auth_state.rules.bucket;
    let policy = &cx.auth_state.rules.policy;
    let by_acl = bucket.acl.is_public() && !bucket.blocks().ignore_public_acls;
    let is_writable_by_acl = by_acl && bucket.acl.allows_public_writes();
    let is_writable_by_policy = !bucket.blocks().restrict_public_buckets
        && policy.as_ref().is_some_and(|policy| policy.allows_public_writes());
    let is_writable = is_writable_by_acl || is_writable_by_policy;
    Ok(respond("PolicyStatus", |xml| {
        xml.value("IsPublic", by_acl || policy.as_ref().is_some_and(|policy| policy.is_public()))
            .optional("AllowsPublicWrites", is_writable.then_some("true"));
    }))
}

const OWNERSHIPS: [(&str, Ownership); 3] = [
    ("BucketOwnerEnforced", Ownership::BucketOwnerEnforced),
    ("BucketOwnerPreferred", Ownership::BucketOwnerPreferred),
    ("ObjectWriter", Ownership::ObjectWriter),
];

pub(in crate::api) fn parse_ownership(name: &str) -> S3Result<Ownership> {
    let found = OWNERSHIPS.into_iter().find(|(known, _)| *known == name);
    found.map(|(_, ownership)| ownership).ok_or_else(|| {
        s3_error!(
            InvalidArgument,
            "invalid object ownership {name:?}: use BucketOwnerEnforced, BucketOwnerPreferred or \
             ObjectWriter"
        )
    })
}

pub(in crate::api) fn apply_ownership(
    bucket: &mut rows::Bucket,
    ownership: Option<Ownership>,
) -> Result<()> {
    bucket.ownership = ownership;
    if bucket.has_acls() || bucket.acl == Acl::Private { Ok(()) } else { Err(Error::AclInUse) }
}

pub(in crate::api) async fn put_ownership(cx: &Context) -> S3Result<Response> {
    let [rule] = &required_document(cx, &OWNERSHIP)?.children[..] else {
        return Err(s3_error!(MalformedXML, "OwnershipControls must have exactly one Rule"));
    };
    let ownership = parse_ownership(rule.text_of("ObjectOwnership").unwrap_or_default())?;
    edit(cx, |bucket| apply_ownership(bucket, Some(ownership))).await?;
    Ok(Response::default())
}

pub(in crate::api) async fn delete_ownership(cx: &Context) -> S3Result<Response> {
    edit(cx, |bucket| apply_ownership(bucket, None)).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

pub(in crate::api) async fn ownership(cx: &Context) -> S3Result<Response> {
    let stored = cx.auth_state.rules.bucket.ownership;
    let (name, _) =
        OWNERSHIPS.into_iter().find(|(_, it)| Some(*it) == stored).ok_or_else(|| {
            s3_error!(OwnershipControlsNotFoundError, "the bucket has no ownership controls")
        })?;
    Ok(respond(OWNERSHIP.name, |xml| {
        xml.open("Rule").text("ObjectOwnership", name).close("Rule");
    }))
}

pub(in crate::api) async fn put_block(cx: &Context) -> S3Result<Response> {
    let sent = required_document(cx, &BLOCK)?;
    let is_on = |name| sent.text_of(name) == Some("true");
    let block = PublicAccessBlock {
        block_public_acls: is_on("BlockPublicAcls"),
        ignore_public_acls: is_on("IgnorePublicAcls"),
        block_public_policy: is_on("BlockPublicPolicy"),
        restrict_public_buckets: is_on("RestrictPublicBuckets"),
    };
    set_block(cx, Some(block)).await?;
    Ok(Response::default())
}

pub(in crate::api) async fn delete_block(cx: &Context) -> S3Result<Response> {
    set_block(cx, None).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

async fn set_block(cx: &Context, block: Option<PublicAccessBlock>) -> S3Result<()> {
    let change = |bucket: &mut rows::Bucket| {
        bucket.public_access_block = block;
        Ok(())
    };
    edit(cx, change).await
}

pub(in crate::api) async fn block(cx: &Context) -> S3Result<Response> {
    let block = cx.auth_state.rules.bucket.public_access_block;
    let block = block.ok_or_else(|| s3_error!(NoSuchPublicAccessBlockConfiguration))?;
    Ok(respond(BLOCK.name, |xml| {
        xml.value("BlockPublicAcls", block.block_public_acls)
            .value("IgnorePublicAcls", block.ignore_public_acls)
            .value("BlockPublicPolicy", block.block_public_policy)
            .value("RestrictPublicBuckets", block.restrict_public_buckets);
    }))
}

/// Changes the bucket that the request was authorized for.
pub(in crate::api) async fn edit(
    cx: &Context,
    change: impl Fn(&mut rows::Bucket) -> Result<()>,
) -> S3Result<()> {
    Ok(buckets::edit(cx.store(), &cx.head.bucket, change).await?)
}
