//! The permissions that a request needs in addition to its operation's own action. The gateway and
//! `can-i` share this code, which does no I/O.

use super::{
    authorize::Resource,
    policy::{
        action::{AclNeed, Action},
        key::{Context, HEADERS, Key},
    },
};
use crate::metadata::access::acl::AclPermission;

pub type Requirement<'a> = (Action, Resource<'a>);

/// Returns the additional permissions that a request needs: for the settings that it applies to a
/// new bucket or object, and for anything else that its response reveals.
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
        // Events reveal the same information as a listing.
        Action::ListenBucketNotification => vec![(true, Action::ListBucket)],
        Action::GetObjectAttributes => vec![(true, Action::GetObject)],
        Action::GetObjectVersionAttributes => vec![(true, Action::GetObjectVersion)],
        _ => Vec::new(),
    };
    let requirement = |(_, further)| match further {
        Action::PutObjectAcl => (further, of_new_object(resource).where_minio_asks(action)),
        // MinIO checks these actions under their own names, and does not check the others at all.
        Action::PutObjectRetention
        | Action::PutObjectLegalHold
        | Action::GetObject
        | Action::GetObjectVersion => (further, resource.where_minio_asks(further)),
        _ => (further, resource.where_minio_asks(action)),
    };
    needed.into_iter().filter(|(is_needed, _)| *is_needed).map(requirement).collect()
}

/// Returns the permission that a request needs for its ACL to take effect, if the ACL shares the
/// new bucket or object. A caller with only the [`implied`] permissions has them from a MinIO
/// policy, so, as on MinIO, the request succeeds but shares nothing.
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

/// Adapts the resource for the check of a new object's ACL. As on AWS, whoever may upload through a
/// bucket's ACL may choose the ACL of the object.
fn of_new_object(resource: Resource<'_>) -> Resource<'_> {
    Resource { acl_need: Some(AclNeed::Bucket(AclPermission::Write)), ..resource }
}

/// Whether the conditional header of a write compares an ETag. Such a write can confirm a guess at
/// the object's content, so it needs the permission to read the object.
pub fn compares_etag(condition: &str) -> bool {
    !["*", "\"*\""].contains(&condition)
}

/// Whether the request's ACL headers grant anything to non-owners.
fn shares_access(request: &dyn Context) -> bool {
    let is_private = |name: &str| name == "private" || name.starts_with("bucket-owner-");
    let mut grants = HEADERS.iter().filter(|name| name.starts_with("x-amz-grant-"));
    request.value(&Key::Header("x-amz-acl")).is_some_and(|name| !is_private(&name))
        || grants.any(|name| request.value(&Key::Header(name)).is_some())
}
