//! The canned ACLs of buckets and objects.

use std::collections::BTreeSet;

use s3s::{S3Result, dto::*, s3_error};

use super::{
    context::Context,
    fields::{owner, path_of},
    xml_body::malformed,
};
use crate::metadata::{
    buckets, objects,
    rows::{self, Acl, ObjectMetadata},
    store::Store,
    xml::Element,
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
        Some(name) => Err(s3_error!(
            InvalidArgument,
            "invalid canned ACL {name:?}: use private, authenticated-read, public-read or public-read-write"
        )),
    }
}

/// The ACL in the header, or the one that has exactly the grants in the body.
async fn requested(cx: &Context) -> S3Result<Acl> {
    let policy = match (cx.member("x-amz-acl"), &cx.document) {
        (name @ Some(_), None) => return parse(name),
        (None, Some(policy)) => policy,
        // Some SDKs always send the root element.
        (name @ Some(_), Some(policy)) if policy.children.is_empty() => return parse(name),
        _ => {
            return Err(s3_error!(
                InvalidRequest,
                "the request must have exactly one ACL: in x-amz-acl or in the body"
            ));
        }
    };
    let owner = buckets::find(cx.store(), &cx.head.bucket).await?.owner;
    let sent = grants_in(policy).map_err(malformed)?;
    let keeps_owner =
        policy.child("Owner").and_then(|it| it.text_of("ID")).is_none_or(|id| id == owner);
    let is_sent = |acl: &Acl| {
        let pair = |grant: Grant| {
            Some((
                grant.grantee.and_then(|it| it.uri.or(it.id))?,
                grant.permission?.as_str().to_owned(),
            ))
        };
        keeps_owner
            && grants(*acl, &owner).into_iter().filter_map(pair).collect::<BTreeSet<_>>() == sent
    };
    let canned = [Acl::Private, Acl::AuthenticatedRead, Acl::PublicRead, Acl::PublicReadWrite];
    canned.into_iter().find(is_sent).ok_or_else(|| {
        s3_error!(
            NotImplemented,
            "custom ACL grants are not implemented: use a canned ACL such as private or public-read"
        )
    })
}

/// Each grantee's identifier with its permission.
fn grants_in(policy: &Element) -> Result<BTreeSet<(String, String)>, String> {
    policy.check_children(&["Owner", "AccessControlList"])?;
    let pair = |grant: &Element| {
        grant.check_children(&["Grantee", "Permission"])?;
        let fields = grant.child("Grantee").into_iter().flat_map(|grantee| &grantee.children);
        let identifier = fields.filter(|it| it.name != "DisplayName").map(|it| &*it.text).collect();
        Ok((identifier, grant.text_of("Permission").unwrap_or_default().to_owned()))
    };
    policy
        .child("AccessControlList")
        .into_iter()
        .flat_map(|list| &list.children)
        .map(pair)
        .collect()
}

pub(super) async fn put_bucket_acl(cx: &Context, input: PutBucketAclInput) -> S3Result<()> {
    let (store, acl) = (cx.store(), requested(cx).await?);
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

pub(super) async fn put_object_acl(cx: &Context, input: PutObjectAclInput) -> S3Result<()> {
    let (store, acl) = (cx.store(), requested(cx).await?);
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
