//! Authorizes each request: finds the permissions that it needs and their resources, and asks `auth`.

use s3s::{S3Error, S3Result, s3_error};

use super::{acl, context::Context, request::routes::Access};
use crate::{
    auth::authorize::{Action, Resource, authorize, is_granted_by},
    error::Error,
    metadata::{
        access_keys::Permission,
        buckets,
        keys::ObjectPath,
        objects::{self, Found},
        rows::{Acl, Bucket},
        uploads,
    },
};

/// What a request needs in a bucket.
#[derive(Clone, Copy)]
pub(super) struct Need<'a> {
    /// For the message.
    purpose: &'a str,
    permission: Permission,
    /// A grant in the bucket's ACL that suffices too.
    by_acl: Option<Permission>,
}

impl<'a> Need<'a> {
    pub(super) const DELETE_VERSION: Self = Self::key("deleting a version", Permission::Write);

    pub(super) const fn key(purpose: &'a str, permission: Permission) -> Self {
        Self { purpose, permission, by_acl: None }
    }

    fn or_acl(self, granted: Permission) -> Self {
        Self { by_acl: Some(granted), ..self }
    }
}

pub(super) async fn check(cx: &Context) -> S3Result<()> {
    let (bucket, name) = (&*cx.head.bucket, cx.operation.name);
    match cx.operation.access {
        Access::Signed | Access::NewBucket if cx.principal.access_key().is_none() => {
            return Err(s3_error!(
                AccessDenied,
                "access denied: the operation {name} requires a signed request"
            ));
        }
        Access::NewBucket
            if !authorize(&cx.principal, Action::CreateBucket, Resource::default()) =>
        {
            return Err(denied(cx, "*", Need::key(name, Permission::All)));
        }
        Access::Signed | Access::NewBucket => return Ok(()),
        Access::Key(permission) => require(cx, bucket, Need::key(name, permission)).await?,
        Access::BucketAcl(permission) => {
            require(cx, bucket, Need::key(name, permission).or_acl(permission)).await?;
            for need in further_needs(cx)? {
                require(cx, bucket, need).await?;
            }
        }
        Access::Upload(permission) => {
            Box::pin(check_upload(cx, Need::key(name, permission))).await?
        }
        Access::ObjectAcl => {}
    }
    check_owner(cx, bucket, "x-amz-expected-bucket-owner").await
}

/// What a write needs beyond the permission to write.
fn further_needs(cx: &Context) -> S3Result<Vec<Need<'static>>> {
    let mut needs = Vec::new();
    if acl::parse(cx.member("x-amz-acl"))? != Acl::Private {
        // As on AWS, whoever uploads by a bucket's ACL chooses the ACL of that object.
        needs.push(Need::key("setting an ACL", Permission::All).or_acl(Permission::Write));
    }
    if cx.member("x-amz-tagging").is_some() {
        needs.push(Need::key("tagging an object", Permission::Write));
    }
    if cx.member("x-amz-object-lock-mode").or(cx.member("x-amz-object-lock-legal-hold")).is_some() {
        needs.push(Need::key("locking an object", Permission::All));
    }
    if cx
        .member("x-amz-bypass-governance-retention")
        .is_some_and(|it| !it.eq_ignore_ascii_case("false"))
    {
        needs.push(Need::key("bypassing governance retention", Permission::All));
    }
    if cx.head.method == http::Method::DELETE && cx.version_id().is_some() {
        needs.push(Need::DELETE_VERSION);
    }
    Ok(needs)
}

async fn check_upload(cx: &Context, need: Need<'_>) -> S3Result<()> {
    let Err(refusal) = require(cx, &cx.head.bucket, need).await else { return Ok(()) };
    require(cx, &cx.head.bucket, need.or_acl(Permission::Write)).await?;
    match uploads::find(cx.store(), cx.path(), cx.head.query.get("uploadId").unwrap_or_default())
        .await
    {
        Ok(upload) if upload.value.initiator != cx.principal.access_key().unwrap_or_default() => {
            Err(refusal)
        }
        // A repeated completion still succeeds.
        Ok(_) | Err(Error::NoSuchUpload) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

pub(super) async fn check_owner(cx: &Context, bucket: &str, header: &str) -> S3Result<()> {
    match cx.head.header(header) {
        Some(owner) if owner != Box::pin(buckets::find(cx.store(), bucket)).await?.owner => {
            Err(s3_error!(
                AccessDenied,
                "access denied: the account ID in the {header} header does not match the owner of \
                 bucket {bucket}"
            ))
        }
        _ => Ok(()),
    }
}

/// Reads the bucket only if the caller's own permissions do not suffice.
pub(super) async fn require(cx: &Context, name: &str, need: Need<'_>) -> S3Result<()> {
    if authorize(
        &cx.principal,
        Action::Use(need.permission),
        Resource { bucket: name, ..Resource::default() },
    ) {
        return Ok(());
    }
    let Bucket { owner, acl, .. } = Box::pin(buckets::find(cx.store(), name)).await?;
    let owned = Resource { bucket: name, owner: Some(&owner), acl: Acl::Private };
    let is_allowed = authorize(&cx.principal, Action::Use(need.permission), owned)
        || need.by_acl.is_some_and(|granted| is_granted_by(acl, &cx.principal, granted));
    if is_allowed { Ok(()) } else { Err(denied(cx, name, need)) }
}

/// Whether the caller may read an object that has this ACL.
pub(super) fn may_read(cx: &Context, name: &str, bucket: &Bucket, acl: Acl) -> bool {
    authorize(
        &cx.principal,
        Action::Use(Permission::Read),
        Resource { bucket: name, owner: Some(&bucket.owner), acl },
    )
}

/// A version that the caller may read. Only those who may list the bucket learn that it does not exist.
pub(super) async fn find_readable(
    cx: &Context,
    path: ObjectPath<'_>,
    version: Option<&str>,
) -> S3Result<Found> {
    let need = Need::key("reading an object", Permission::Read);
    match objects::find_with_bucket(cx.store(), path, version).await {
        Ok(found) if may_read(cx, path.bucket, &found.bucket, found.version.value.metadata.acl) => {
            Ok(found)
        }
        Ok(_) => Err(denied(cx, path.bucket, need)),
        // The object may be public, so an outage must not become a 403.
        Err(error @ Error::Cluster(_)) => Err(error.into()),
        Err(error) => {
            require(cx, path.bucket, need.or_acl(Permission::Read)).await.and(Err(error.into()))
        }
    }
}

fn denied(cx: &Context, bucket: &str, need: Need<'_>) -> S3Error {
    let permission = format!("{:?}", need.permission).to_lowercase();
    let caller = cx
        .principal
        .access_key()
        .map_or("an anonymous request".to_owned(), |key| format!("access key {key}"));
    s3_error!(
        AccessDenied,
        "{} requires the permission `{permission}` on bucket {bucket}, which {caller} does not have",
        need.purpose
    )
}
