//! Authorizes each request: finds the permission that it needs and its resource, and asks `auth`.

use async_trait::async_trait;
use http::{HeaderMap, Method};
use s3s::{
    S3Error, S3Request, S3Result,
    access::{S3Access, S3AccessContext},
    auth::{S3Auth, SecretKey},
    dto::PostObjectInput,
    path::S3Path,
    s3_error,
};

use super::{
    acl,
    fields::access_key,
    query::{check_subresources, parameter},
    signature::check_signature,
};
use crate::{
    auth::{
        authorize::{Action, Resource, authorize},
        principals::Principal,
    },
    error::Error,
    gateway::Gateway,
    metadata::{
        access_keys::Permission,
        buckets,
        keys::ObjectPath,
        objects,
        rows::{Acl, Object},
    },
};

/// Whose ACL decides.
#[derive(Clone, Copy)]
pub(super) enum Target<'a> {
    Bucket(&'a str),
    /// With a version id, unless the current version is meant.
    Object(ObjectPath<'a>, Option<&'a str>),
    /// A version that was already read, by its bucket and ACL.
    Version(&'a str, Acl),
}

#[async_trait]
impl S3Auth for Gateway {
    async fn get_secret_key(&self, access_key: &str) -> S3Result<SecretKey> {
        let identity = self.identities.find(self.store(), access_key).await?;
        Ok(identity.ok_or_else(unknown_key)?.secret_key.as_str().into())
    }
}

#[async_trait]
impl S3Access for Gateway {
    async fn check(&self, cx: &mut S3AccessContext<'_>) -> S3Result<()> {
        let access_key = cx.credentials().map(|credentials| &*credentials.access_key);
        let (operation, query) = (cx.s3_op().name(), cx.uri().query().unwrap_or_default());
        check_subresources(operation, cx.method(), query)?;
        if access_key.is_some() && operation != "PostObject" {
            check_signature(operation, cx.headers(), query, self.store().clock.wall_secs())?;
        }
        if let (Some(owner), Some(bucket)) =
            (cx.headers().get("x-amz-expected-bucket-owner"), cx.s3_path().get_bucket_name())
            && owner.as_bytes() != buckets::find(self.store(), bucket).await?.owner.as_bytes()
        {
            return Err(s3_error!(AccessDenied, "the bucket has another owner"));
        }
        let needed =
            needed_by_operation(operation, cx.method()).max(needed_by_headers(cx.headers())?);
        match cx.s3_path() {
            S3Path::Root if access_key.is_some() => Ok(()),
            S3Path::Root => Err(s3_error!(AccessDenied, "the request is not signed")),
            _ if operation == "CreateBucket" => {
                match authorize(
                    &principal(self, access_key).await?,
                    Action::CreateBucket,
                    Resource::default(),
                ) {
                    true => Ok(()),
                    false => Err(s3_error!(AccessDenied, "the caller may not create buckets")),
                }
            }
            S3Path::Object { bucket, key } if cx.method().is_safe() => {
                let version = parameter(query, "versionId");
                require(
                    self,
                    access_key,
                    needed,
                    Target::Object(ObjectPath { bucket, key }, version.as_deref()),
                )
                .await
            }
            S3Path::Bucket { bucket } | S3Path::Object { bucket, .. } => {
                require(self, access_key, needed, Target::Bucket(bucket)).await
            }
        }
    }

    /// A POST upload has in its fields what other requests have in headers.
    async fn post_object(&self, request: &mut S3Request<PostObjectInput>) -> S3Result<()> {
        let input = &request.input;
        let is_shared = acl::parse(input.acl.as_ref().map(|acl| acl.as_str()))? != Acl::Private;
        let has_lock =
            input.object_lock_mode.is_some() || input.object_lock_legal_hold_status.is_some();
        if !is_shared && !has_lock {
            return Ok(());
        }
        require(self, access_key(request), Permission::All, Target::Bucket(&input.bucket)).await
    }
}

pub(super) async fn principal(gateway: &Gateway, access_key: Option<&str>) -> S3Result<Principal> {
    let Some(access_key) = access_key else { return Ok(Principal::Anonymous) };
    let identity =
        gateway.identities.find(gateway.store(), access_key).await?.ok_or_else(unknown_key)?;
    Ok(Principal::Key { access_key: access_key.to_owned(), identity })
}

/// A version that the caller may read. It may have replaced the one that the request was authorized for.
pub(super) async fn find_readable(
    gateway: &Gateway,
    access_key: Option<&str>,
    path: ObjectPath<'_>,
    version: Option<&str>,
) -> S3Result<Object> {
    let object = objects::find(gateway.store(), path, version).await?.value;
    require(
        gateway,
        access_key,
        Permission::Read,
        Target::Version(path.bucket, object.metadata.acl),
    )
    .await?;
    Ok(object)
}

fn unknown_key() -> S3Error {
    s3_error!(InvalidAccessKeyId, "the access key does not exist")
}

/// Refuses a caller who lacks a permission. Reads only as much of the catalog as the decision needs.
pub(super) async fn require(
    gateway: &Gateway,
    access_key: Option<&str>,
    needed: Permission,
    target: Target<'_>,
) -> S3Result<()> {
    let principal = principal(gateway, access_key).await?;
    let (Target::Bucket(name)
    | Target::Version(name, _)
    | Target::Object(ObjectPath { bucket: name, .. }, _)) = target;
    let allows = |owner: Option<&str>, acl| {
        authorize(&principal, Action::Use(needed), Resource { bucket: name, owner, acl })
    };
    if allows(None, Acl::Private) {
        return Ok(());
    }
    let bucket = buckets::find(gateway.store(), name).await?;
    if allows(Some(&bucket.owner), Acl::Private) {
        return Ok(());
    }
    let acl = match target {
        Target::Bucket(_) => bucket.acl,
        Target::Version(_, acl) => acl,
        Target::Object(path, version) => {
            match objects::find(gateway.store(), path, version).await {
                Ok(found) => found.value.metadata.acl,
                // Whoever may list the bucket may learn that an object does not exist.
                Err(
                    Error::NoSuchKey { .. }
                    | Error::NoSuchVersion
                    | Error::DeleteMarker(_)
                    | Error::InvalidArgument(_),
                ) => bucket.acl,
                Err(error) => return Err(error.into()),
            }
        }
    };
    if allows(Some(&bucket.owner), acl) {
        return Ok(());
    }
    let needed = format!("{needed:?}").to_lowercase();
    Err(s3_error!(
        AccessDenied,
        "this request needs the permission `{needed}` for the bucket {name}"
    ))
}

fn needed_by_operation(operation: &str, method: &Method) -> Permission {
    const WRITES: [&str; 12] = [
        "AbortMultipartUpload",
        "CompleteMultipartUpload",
        "CopyObject",
        "CreateMultipartUpload",
        "DeleteObject",
        "DeleteObjects",
        "DeleteObjectTagging",
        "PostObject",
        "PutObject",
        "PutObjectTagging",
        "UploadPart",
        "UploadPartCopy",
    ];
    match operation {
        _ if WRITES.contains(&operation) => Permission::Write,
        "GetBucketAcl" | "GetObjectAcl" => Permission::All,
        _ if method.is_safe() => Permission::Read,
        _ => Permission::All,
    }
}

/// Sharing or locking an object takes more than the permission to write it.
fn needed_by_headers(headers: &HeaderMap) -> S3Result<Permission> {
    const LOCKS: [&str; 3] = [
        "x-amz-bypass-governance-retention",
        "x-amz-object-lock-mode",
        "x-amz-object-lock-legal-hold",
    ];
    let acl = headers.get("x-amz-acl").map(|acl| acl.to_str().unwrap_or_default());
    let is_shared = acl::parse(acl)? != Acl::Private;
    Ok(match is_shared || LOCKS.iter().any(|name| headers.contains_key(*name)) {
        true => Permission::All,
        false => Permission::Read,
    })
}
