//! The canned ACLs of buckets and objects.

use s3s::{S3Result, dto::*, s3_error};

use super::fields::{owner, path_of};
use crate::metadata::{
    buckets, objects,
    rows::{self, Acl, ObjectMetadata},
    store::Store,
};

/// The bucket's owner has every permission anyway, so the ACLs that grant only that are private.
pub(super) fn parse(name: Option<&str>) -> S3Result<Acl> {
    match name {
        None | Some("private" | "bucket-owner-read" | "bucket-owner-full-control") => {
            Ok(Acl::Private)
        }
        Some("authenticated-read") => Ok(Acl::AuthenticatedRead),
        Some("public-read") => Ok(Acl::PublicRead),
        Some("public-read-write") => Ok(Acl::PublicReadWrite),
        Some(_) => Err(s3_error!(InvalidArgument, "invalid canned ACL")),
    }
}

fn parse_required(name: Option<&str>) -> S3Result<Acl> {
    parse(Some(name.ok_or_else(|| s3_error!(NotImplemented, "only canned ACLs are implemented"))?))
}

pub(super) async fn put_bucket_acl(store: &Store, input: PutBucketAclInput) -> S3Result<()> {
    let acl = parse_required(input.acl.as_ref().map(BucketCannedACL::as_str))?;
    let change = |bucket: &mut rows::Bucket| {
        bucket.acl = acl;
        Ok(())
    };
    Ok(buckets::edit(store, &input.bucket, change).await?)
}

pub(super) async fn bucket_acl(store: &Store, name: &str) -> S3Result<GetBucketAclOutput> {
    let bucket = buckets::find(store, name).await?;
    Ok(GetBucketAclOutput {
        grants: Some(grants(bucket.acl, &bucket.owner)),
        owner: Some(owner(&bucket.owner)),
    })
}

pub(super) async fn policy_status(
    store: &Store,
    name: &str,
) -> S3Result<GetBucketPolicyStatusOutput> {
    let is_public = Some(buckets::find(store, name).await?.acl != Acl::Private);
    Ok(GetBucketPolicyStatusOutput { policy_status: Some(PolicyStatus { is_public }) })
}

pub(super) async fn put_object_acl(store: &Store, input: PutObjectAclInput) -> S3Result<()> {
    let acl = parse_required(input.acl.as_ref().map(ObjectCannedACL::as_str))?;
    let change = |metadata: &mut ObjectMetadata| {
        metadata.acl = acl;
        Ok(())
    };
    objects::edit(store, path_of!(input), input.version_id.as_deref(), change).await?;
    Ok(())
}

pub(super) async fn object_acl(
    store: &Store,
    input: GetObjectAclInput,
) -> S3Result<GetObjectAclOutput> {
    let object = objects::find(store, path_of!(input), input.version_id.as_deref()).await?.value;
    let bucket = buckets::find(store, &input.bucket).await?;
    let grants = Some(grants(object.metadata.acl, &bucket.owner));
    Ok(GetObjectAclOutput { grants, owner: Some(owner(&bucket.owner)), request_charged: None })
}

fn grants(acl: Acl, owner: &str) -> Vec<Grant> {
    let grant = |group: Option<&str>, permission| {
        let user = group.is_none().then(|| owner.to_owned());
        let grantee = Grantee {
            display_name: user.clone(),
            email_address: None,
            id: user,
            type_: Type::from_static(if group.is_some() {
                Type::GROUP
            } else {
                Type::CANONICAL_USER
            }),
            uri: group.map(|group| format!("http://acs.amazonaws.com/groups/global/{group}")),
        };
        Grant { grantee: Some(grantee), permission: Some(Permission::from_static(permission)) }
    };
    let mut grants = match acl {
        Acl::Private => Vec::new(),
        Acl::AuthenticatedRead => vec![grant(Some("AuthenticatedUsers"), "READ")],
        Acl::PublicRead => vec![grant(Some("AllUsers"), "READ")],
        Acl::PublicReadWrite => {
            vec![grant(Some("AllUsers"), "READ"), grant(Some("AllUsers"), "WRITE")]
        }
    };
    grants.push(grant(None, "FULL_CONTROL"));
    grants
}
