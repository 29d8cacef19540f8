//! The operations on the ACLs of buckets and objects.

use s3s::{S3Result, dto::*};

use super::{
    access, bucket_access,
    context::Context,
    fields::owner,
    grants::{self, GROUP_URI},
};
use crate::{
    error::Error,
    metadata::{
        acl::{self, Acl},
        rows::{self, ObjectMetadata},
    },
};

pub(super) async fn put_bucket_acl(cx: &Context) -> S3Result<()> {
    let authorized = &cx.grounds.rules.bucket;
    let acl = grants::in_request(cx, &authorized.owner, authorized).await?;
    let change = |bucket: &mut rows::Bucket| {
        grants::check_permitted(&acl, bucket)?;
        bucket.acl = acl.clone();
        Ok(())
    };
    bucket_access::edit(cx, change).await
}

pub(super) fn bucket_acl(cx: &Context) -> GetBucketAclOutput {
    let bucket = &cx.grounds.rules.bucket;
    GetBucketAclOutput {
        grants: Some(shown(&bucket.acl, &bucket.owner, bucket)),
        owner: Some(owner(&bucket.owner)),
    }
}

pub(super) async fn put_object_acl(cx: &Context) -> S3Result<()> {
    let bucket = &cx.grounds.rules.bucket;
    let object_owner = bucket.owner_of(&cx.version()?.metadata);
    let acl = grants::in_request(cx, object_owner, bucket).await?;
    grants::check_permitted(&acl, bucket)?;
    let change = |metadata: &mut ObjectMetadata| {
        // The grants were written for that owner.
        if bucket.owner_of(metadata) != object_owner {
            return Err(Error::Contention);
        }
        metadata.acl = acl.clone();
        Ok(())
    };
    access::edit_version(cx, change).await.map(drop)
}

pub(super) fn object_acl(cx: &Context) -> S3Result<GetObjectAclOutput> {
    let (bucket, metadata) = (&cx.grounds.rules.bucket, &cx.version()?.metadata);
    let name = bucket.owner_of(metadata);
    let grants = Some(shown(&metadata.acl, name, bucket));
    Ok(GetObjectAclOutput { grants, owner: Some(owner(name)), request_charged: None })
}

/// The grants that are in force.
fn shown(acl: &Acl, owner: &str, bucket: &rows::Bucket) -> Vec<Grant> {
    let mut grants = if bucket.has_acls() { acl } else { &Acl::Private }.grants(owner);
    grants.retain(|(grantee, _)| !(grantee.is_public() && bucket.blocks().ignore_public_acls));
    let grant = |(grantee, permission): (acl::Grantee, acl::AclPermission)| {
        let (id, group) = match grantee {
            acl::Grantee::User(name) => (Some(name), None),
            acl::Grantee::Authenticated => (None, Some("AuthenticatedUsers")),
            acl::Grantee::Everyone => (None, Some("AllUsers")),
        };
        let grantee = Grantee {
            display_name: id.clone(),
            email_address: None,
            type_: Type::from_static(if id.is_some() { Type::CANONICAL_USER } else { Type::GROUP }),
            id,
            uri: group.map(|group| format!("{GROUP_URI}{group}")),
        };
        Grant {
            grantee: Some(grantee),
            permission: Some(Permission::from_static(permission.name())),
        }
    };
    grants.into_iter().map(grant).collect()
}
