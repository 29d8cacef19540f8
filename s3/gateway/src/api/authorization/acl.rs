//! The operations on the ACLs of buckets and objects.

use axum::response::Response;
use dulse_s3_store::{
    auth::{identities::find_user, policy::action::Action},
    error::Error,
    metadata::{
        access::acl::{Acl, Grantee},
        rows::{self, ObjectMetadata},
    },
};

use super::{
    access, bucket_access,
    grants::{self, GROUP_URI},
};
use crate::api::{
    context::Context,
    errors::S3Result,
    response::xml::{Xml, respond},
};

pub(in crate::api) async fn put_bucket_acl(cx: &Context) -> S3Result<Response> {
    let authorized = &cx.auth_state.rules.bucket;
    let acl = grants::in_request(cx, &authorized.owner, authorized).await?;
    if acl.shares_more_than(&authorized.acl, &authorized.owner) {
        access::require(cx, Action::PutBucketAcl, cx.resource().to_be_shared())?;
    }
    let change = |bucket: &mut rows::Bucket| {
        grants::check_permitted(&acl, bucket)?;
        bucket.acl = acl.clone();
        Ok(())
    };
    bucket_access::edit(cx, change).await?;
    Ok(Response::default())
}

pub(in crate::api) async fn bucket_acl(cx: &Context) -> S3Result<Response> {
    let bucket = &cx.auth_state.rules.bucket;
    shown(cx, &bucket.acl, &bucket.owner).await
}

pub(in crate::api) async fn put_object_acl(cx: &Context) -> S3Result<Response> {
    let bucket = &cx.auth_state.rules.bucket;
    let object_owner = bucket.owner_of(&cx.version()?.metadata);
    let acl = grants::in_request(cx, object_owner, bucket).await?;
    if acl.shares_more_than(&cx.version()?.metadata.acl, object_owner) {
        let object = cx.resource().with_object(&cx.version()?.metadata).to_be_shared();
        access::require(cx, Action::PutObjectAcl.on_version(cx.version_id()), object)?;
    }
    grants::check_permitted(&acl, bucket)?;
    let change = |metadata: &mut ObjectMetadata| {
        // The grants were built for the owner at authorization, so a change of owner is a conflict.
        if bucket.owner_of(metadata) != object_owner {
            return Err(Error::Contention);
        }
        metadata.acl = acl.clone();
        Ok(())
    };
    access::edit_version(cx, change).await?;
    Ok(Response::default())
}

pub(in crate::api) async fn object_acl(cx: &Context) -> S3Result<Response> {
    let bucket = &cx.auth_state.rules.bucket;
    let metadata = &cx.version()?.metadata;
    shown(cx, &metadata.acl, bucket.owner_of(metadata)).await
}

/// Builds the response of GetBucketAcl or GetObjectAcl, with only the grants that are in effect.
async fn shown(cx: &Context, acl: &Acl, owner: &str) -> S3Result<Response> {
    let bucket = &cx.auth_state.rules.bucket;
    let mut grants = Vec::new();
    for (grantee, permission) in if bucket.has_acls() { acl } else { &Acl::Private }.grants(owner) {
        let is_in_force = match grantee.user() {
            None => !bucket.blocks().ignore_public_acls,
            Some((name, _)) if name == owner => true,
            // Hide a grant to a deleted user whose name was reused: a client would write it back as
            // a grant to the new user.
            Some((name, generation)) => {
                find_user(cx.store(), name).await?.is_none_or(|user| user.generation == generation)
            }
        };
        grants.extend(is_in_force.then_some((grantee, permission)));
    }
    Ok(respond("AccessControlPolicy", |xml| {
        xml.user("Owner", owner).open("AccessControlList");
        for (grantee, permission) in grants {
            write_grantee(xml.open("Grant"), &grantee);
            xml.text("Permission", permission.name()).close("Grant");
        }
        xml.close("AccessControlList");
    }))
}

fn write_grantee(xml: &mut Xml, grantee: &Grantee) {
    let kind = if grantee.user().is_some() { "CanonicalUser" } else { "Group" };
    let namespace = ("xmlns:xsi", "http://www.w3.org/2001/XMLSchema-instance");
    xml.open_with("Grantee", [namespace, ("xsi:type", kind)]);
    match grantee {
        Grantee::User(name) | Grantee::BoundUser(name, _) => {
            xml.text("ID", name).text("DisplayName", name)
        }
        Grantee::Authenticated => xml.text("URI", &format!("{GROUP_URI}AuthenticatedUsers")),
        Grantee::Everyone => xml.text("URI", &format!("{GROUP_URI}AllUsers")),
    };
    xml.close("Grantee");
}
