//! The operations on a bucket's policy, ownership controls and public access block.

use axum::response::{IntoResponse, Response};
use http::{StatusCode, header};
use s3s::{S3Result, dto::*, s3_error};

use super::{context::Context, errors::with_status, xml_body::document};
use crate::{
    auth::admission,
    error::{Error, Result},
    metadata::{
        acl::{Acl, Ownership, PublicAccessBlock},
        bucket_policies, buckets,
        level::require_access_control,
        rows,
    },
};

pub(super) async fn put_policy(cx: &Context, body: Vec<u8>) -> S3Result<Response> {
    let text = String::from_utf8(body).map_err(|_| "it is not UTF-8".to_owned());
    let text = text.map_err(Error::MalformedPolicy)?;
    let policy = admission::for_bucket(cx.store(), &text, &cx.head.bucket).await?;
    require_access_control(cx.store().catalog()).await?;
    for name in policy.denied_users() {
        cx.gateway.identities.require_denied_user(cx.store(), name).await?;
    }
    let check = |bucket: &rows::Bucket| admission::check_public_access_block(&policy, bucket);
    bucket_policies::set(cx.store(), &cx.head.bucket, Some(&text), check).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

pub(super) async fn policy(cx: &Context) -> S3Result<Response> {
    let (_, text) = bucket_policies::find(cx.store(), &cx.head.bucket).await?;
    let text = text.ok_or_else(|| s3_error!(NoSuchBucketPolicy, "the bucket has no policy"))?;
    Ok(([(header::CONTENT_TYPE, "application/json")], text).into_response())
}

pub(super) async fn delete_policy(cx: &Context) -> S3Result<()> {
    Ok(bucket_policies::set(cx.store(), &cx.head.bucket, None, |_| Ok(())).await?)
}

pub(super) fn policy_status(cx: &Context) -> GetBucketPolicyStatusOutput {
    let (bucket, policy) = (&cx.grounds.rules.bucket, &cx.grounds.rules.policy);
    let by_acl = bucket.acl.is_public() && !bucket.blocks().ignore_public_acls;
    let is_public = Some(by_acl || policy.as_ref().is_some_and(|policy| policy.is_public()));
    GetBucketPolicyStatusOutput { policy_status: Some(PolicyStatus { is_public }) }
}

const OWNERSHIPS: [(&str, Ownership); 3] = [
    (ObjectOwnership::BUCKET_OWNER_ENFORCED, Ownership::BucketOwnerEnforced),
    (ObjectOwnership::BUCKET_OWNER_PREFERRED, Ownership::BucketOwnerPreferred),
    (ObjectOwnership::OBJECT_WRITER, Ownership::ObjectWriter),
];

pub(super) fn parse_ownership(name: &str) -> S3Result<Ownership> {
    let found = OWNERSHIPS.into_iter().find(|(known, _)| *known == name);
    found.map(|(_, ownership)| ownership).ok_or_else(|| {
        s3_error!(
            InvalidArgument,
            "invalid object ownership {name:?}: use BucketOwnerEnforced, BucketOwnerPreferred or \
             ObjectWriter"
        )
    })
}

pub(super) fn apply_ownership(
    bucket: &mut rows::Bucket,
    ownership: Option<Ownership>,
) -> Result<()> {
    bucket.ownership = ownership;
    if bucket.has_acls() || bucket.acl == Acl::Private { Ok(()) } else { Err(Error::AclInUse) }
}

pub(super) async fn put_ownership(cx: &Context, controls: OwnershipControls) -> S3Result<()> {
    let [rule] = &document(cx, Some(controls))?.rules[..] else {
        return Err(s3_error!(MalformedXML, "OwnershipControls must have exactly one Rule"));
    };
    let ownership = parse_ownership(rule.object_ownership.as_str())?;
    require_access_control(cx.store().catalog()).await?;
    edit(cx, |bucket| apply_ownership(bucket, Some(ownership))).await
}

pub(super) async fn delete_ownership(cx: &Context) -> S3Result<()> {
    edit(cx, |bucket| apply_ownership(bucket, None)).await
}

pub(super) fn ownership(cx: &Context) -> S3Result<OwnershipControls> {
    let stored = cx.grounds.rules.bucket.ownership;
    let (name, _) =
        OWNERSHIPS.into_iter().find(|(_, it)| Some(*it) == stored).ok_or_else(|| {
            s3_error!(OwnershipControlsNotFoundError, "the bucket has no ownership controls")
        })?;
    let rule = OwnershipControlsRule { object_ownership: ObjectOwnership::from_static(name) };
    Ok(OwnershipControls { rules: vec![rule] })
}

pub(super) async fn put_block(cx: &Context, sent: PublicAccessBlockConfiguration) -> S3Result<()> {
    let sent = document(cx, Some(sent))?;
    let block = PublicAccessBlock {
        block_public_acls: sent.block_public_acls == Some(true),
        ignore_public_acls: sent.ignore_public_acls == Some(true),
        block_public_policy: sent.block_public_policy == Some(true),
        restrict_public_buckets: sent.restrict_public_buckets == Some(true),
    };
    require_access_control(cx.store().catalog()).await?;
    set_block(cx, Some(block)).await
}

pub(super) async fn set_block(cx: &Context, block: Option<PublicAccessBlock>) -> S3Result<()> {
    let change = |bucket: &mut rows::Bucket| {
        bucket.public_access_block = block;
        Ok(())
    };
    edit(cx, change).await
}

pub(super) fn block(cx: &Context) -> S3Result<PublicAccessBlockConfiguration> {
    let block = cx.grounds.rules.bucket.public_access_block.ok_or_else(|| {
        let message = "the bucket has no public access block".to_owned();
        with_status(StatusCode::NOT_FOUND, "NoSuchPublicAccessBlockConfiguration", message)
    })?;
    Ok(PublicAccessBlockConfiguration {
        block_public_acls: Some(block.block_public_acls),
        ignore_public_acls: Some(block.ignore_public_acls),
        block_public_policy: Some(block.block_public_policy),
        restrict_public_buckets: Some(block.restrict_public_buckets),
    })
}

/// Changes the bucket that the request was authorized for.
pub(super) async fn edit(
    cx: &Context,
    change: impl Fn(&mut rows::Bucket) -> Result<()>,
) -> S3Result<()> {
    Ok(buckets::edit(cx.store(), &cx.head.bucket, change).await?)
}
