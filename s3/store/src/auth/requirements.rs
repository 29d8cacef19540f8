//! The permissions that a request needs besides that of its operation. Pure.
//!
//! The gateway and `can-i` both ask here.

use super::{
    authorize::Resource,
    policy::{
        action::{AclNeed, Action},
        key::{Context, HEADERS, Key},
    },
};
use crate::metadata::acl::AclPermission;

pub type Requirement<'a> = (Action, Resource<'a>);

/// For what a request sets on the bucket or the object that it creates, or reads along with its own result.
pub fn implied<'a>(
    action: Action,
    resource: Resource<'a>,
    request: &dyn Context,
) -> Vec<Requirement<'a>> {
    let has = |key| request.value(&key).is_some();
    let needed = match action {
        Action::CreateBucket => vec![
            (shares_access(request), Action::PutBucketAcl),
            (has(Key::Header("x-amz-object-ownership")), Action::PutBucketOwnershipControls),
        ],
        Action::PutObject => vec![
            (shares_access(request), Action::PutObjectAcl),
            (!request.request_tags().is_empty(), Action::PutObjectTagging),
            (has(Key::LockMode), Action::PutObjectRetention),
            (has(Key::LegalHold), Action::PutObjectLegalHold),
        ],
        // Events show what a listing does.
        Action::ListenBucketNotification => vec![(true, Action::ListBucket)],
        Action::GetObjectAttributes => vec![(true, Action::GetObject)],
        Action::GetObjectVersionAttributes => vec![(true, Action::GetObjectVersion)],
        _ => Vec::new(),
    };
    let requirement = |(_, further)| match further {
        Action::PutObjectAcl => (further, of_new_object(resource).where_minio_asks(action)),
        // MinIO asks for these under their own names, and for none of the others.
        Action::PutObjectRetention
        | Action::PutObjectLegalHold
        | Action::GetObject
        | Action::GetObjectVersion => (further, resource.where_minio_asks(further)),
        _ => (further, resource.where_minio_asks(action)),
    };
    needed.into_iter().filter(|(is_needed, _)| *is_needed).map(requirement).collect()
}

/// What a request needs for its ACL to take effect, if that shares what it creates. Whoever has only the [`implied`]
/// permissions has them from a policy for MinIO, where such a request succeeds and shares nothing.
pub fn for_sharing<'a>(
    action: Action,
    resource: Resource<'a>,
    request: &dyn Context,
) -> Option<Requirement<'a>> {
    match action {
        _ if !shares_access(request) => None,
        Action::CreateBucket => Some((Action::PutBucketAcl, resource.to_be_shared())),
        Action::PutObject => Some((Action::PutObjectAcl, of_new_object(resource).to_be_shared())),
        _ => None,
    }
}

/// As on AWS, whoever uploads by a bucket's ACL chooses the ACL of that object.
fn of_new_object(resource: Resource<'_>) -> Resource<'_> {
    Resource { acl_need: Some(AclNeed::Bucket(AclPermission::Write)), ..resource }
}

/// Whether a conditional header of a write compares an ETag. That reveals whether the object has a guessed
/// content, so it needs the permission to read the object.
pub fn compares_etag(condition: &str) -> bool {
    !["*", "\"*\""].contains(&condition)
}

/// Whether its headers grant anything to others than the owners.
fn shares_access(request: &dyn Context) -> bool {
    let is_private = |name: &str| name == "private" || name.starts_with("bucket-owner-");
    let mut grants = HEADERS.iter().filter(|name| name.starts_with("x-amz-grant-"));
    request.value(&Key::Header("x-amz-acl")).is_some_and(|name| !is_private(&name))
        || grants.any(|name| request.value(&Key::Header(name)).is_some())
}
