//! The ACL that a request states: as a canned name, as `x-amz-grant-*` headers, or as a document.

use dulse_s3_store::{
    auth::{identities::find_user, policy::action::Action},
    error::{Error, Result},
    metadata::{
        access::{
            acl::{Acl, AclPermission, Grantee, Ownership},
            identity::Dialect,
        },
        dialect,
        rows::Bucket,
        xml::Element,
    },
};

use super::access::may_share;
use crate::api::{
    context::Context,
    documents::xml_body::malformed,
    errors::{S3Error, S3Result, s3_error},
};

pub(super) const GROUP_URI: &str = "http://acs.amazonaws.com/groups/global/";
const MAX_GRANTS: usize = 100;
const OWNER_FULL_CONTROL: &str = "bucket-owner-full-control";
const GRANT_HEADERS: [(&str, AclPermission); 5] = [
    ("x-amz-grant-read", AclPermission::Read),
    ("x-amz-grant-write", AclPermission::Write),
    ("x-amz-grant-read-acp", AclPermission::ReadAcp),
    ("x-amz-grant-write-acp", AclPermission::WriteAcp),
    ("x-amz-grant-full-control", AclPermission::FullControl),
];

type Grants = Vec<(Grantee, AclPermission)>;

fn has_grant_headers(cx: &Context) -> bool {
    GRANT_HEADERS.iter().any(|(name, _)| cx.declared_header(name).is_some())
}

/// Whether an upload or a new bucket has ACL headers that must share nothing. MinIO ignores them,
/// and some applications send `public-read` by default.
pub(in crate::api) async fn stays_private(cx: &Context) -> Result<bool> {
    let has_grants = cx.declared_header("x-amz-acl").is_some_and(|name| name != "private")
        || has_grant_headers(cx);
    Ok(has_grants && Box::pin(dialect::read(cx.store())).await? == Dialect::Minio)
}

/// Parses the ACL in the request's headers. `owner` owns the object or bucket that the ACL is for.
pub(in crate::api) async fn in_headers(
    cx: &Context,
    owner: &str,
    bucket: &Bucket,
) -> S3Result<Acl> {
    let mut grants = Grants::new();
    match cx.declared_header("x-amz-acl") {
        Some(_) if has_grant_headers(cx) => {
            return Err(s3_error!(
                InvalidRequest,
                "x-amz-acl cannot be combined with x-amz-grant-*"
            ));
        }
        Some(name) => grants = canned(name, owner, &bucket.owner)?,
        None if !has_grant_headers(cx) => return Ok(Acl::Private),
        None => {}
    }
    for (name, permission) in GRANT_HEADERS {
        for entry in cx.declared_header(name).into_iter().flat_map(split_list) {
            let (kind, value) = entry.trim().split_once('=').unwrap_or(("", entry));
            grants.push((grantee(kind, value.trim().trim_matches('"'))?, permission));
        }
    }
    Box::pin(validate(cx, grants, owner, bucket)).await
}

/// Splits a list of grantees at commas outside quotes, because a user's name may contain commas.
fn split_list(list: &str) -> impl Iterator<Item = &str> {
    let mut is_quoted = false;
    let entries = list.split_inclusive(move |char| {
        is_quoted ^= char == '"';
        char == ',' && !is_quoted
    });
    entries.map(|entry| entry.strip_suffix(',').unwrap_or(entry))
}

fn canned(name: &str, owner: &str, bucket_owner: &str) -> S3Result<Grants> {
    let (acl, to_bucket_owner) = match name {
        "private" => (Acl::Private, None),
        "bucket-owner-read" => (Acl::Private, Some(AclPermission::Read)),
        OWNER_FULL_CONTROL => (Acl::Private, Some(AclPermission::FullControl)),
        "authenticated-read" => (Acl::AuthenticatedRead, None),
        "public-read" => (Acl::PublicRead, None),
        "public-read-write" => (Acl::PublicReadWrite, None),
        _ => {
            return Err(s3_error!(
                InvalidArgument,
                "invalid canned ACL {name:?}: use private, authenticated-read, public-read or public-read-write"
            ));
        }
    };
    let mut grants = acl.grants(owner);
    let further = to_bucket_owner.filter(|_| owner != bucket_owner);
    grants.extend(further.map(|permission| (Grantee::User(bucket_owner.to_owned()), permission)));
    Ok(grants)
}

/// Parses the ACL of a PutBucketAcl or PutObjectAcl request, from either its headers or its body.
pub(super) async fn in_request(cx: &Context, owner: &str, bucket: &Bucket) -> S3Result<Acl> {
    let has_header = cx.declared_header("x-amz-acl").is_some() || has_grant_headers(cx);
    match &cx.document {
        None if has_header => in_headers(cx, owner, bucket).await,
        // Some SDKs always send the root element.
        Some(document) if has_header && document.children.is_empty() => {
            in_headers(cx, owner, bucket).await
        }
        Some(document) if !has_header => {
            let named = document.child("Owner").and_then(|it| it.text_of("ID"));
            if named.is_some_and(|id| id != owner) {
                return Err(s3_error!(AccessDenied, "an ACL cannot change the owner"));
            }
            validate(cx, in_document(document)?, owner, bucket).await
        }
        _ => Err(s3_error!(
            InvalidRequest,
            "the request must have exactly one ACL: in its headers or in the body"
        )),
    }
}

fn in_document(document: &Element) -> S3Result<Grants> {
    document.check_children(&["Owner", "AccessControlList"]).map_err(malformed)?;
    let list = document.child("AccessControlList");
    let list = list.ok_or_else(|| malformed("it has no AccessControlList"))?;
    let parse = |grant: &Element| {
        grant.check_children(&["Grantee", "Permission"]).map_err(malformed)?;
        let mut known = AclPermission::ALL.into_iter();
        let permission = known.find(|it| grant.text_of("Permission") == Some(it.name()));
        let permission = permission.ok_or_else(|| malformed("a Grant has no valid Permission"))?;
        let fields = grant.child("Grantee").into_iter().flat_map(|grantee| &grantee.children);
        match &fields.filter(|it| it.name != "DisplayName").collect::<Vec<_>>()[..] {
            [field] => Ok((grantee(&field.name, &field.text)?, permission)),
            _ => Err(malformed("a Grantee must have either an ID or a URI")),
        }
    };
    list.children.iter().map(parse).collect()
}

fn grantee(kind: &str, value: &str) -> S3Result<Grantee> {
    match (&*kind.to_ascii_lowercase(), value.strip_prefix(GROUP_URI)) {
        ("id", _) => Ok(Grantee::User(value.to_owned())),
        ("uri", Some("AllUsers")) => Ok(Grantee::Everyone),
        ("uri", Some("AuthenticatedUsers")) => Ok(Grantee::Authenticated),
        ("emailaddress", _) => Err(s3_error!(
            UnresolvableGrantByEmailAddress,
            "users have no e-mail address: name the grantee by its ID, which is the user's name"
        )),
        _ => Err(invalid_grantee(value)),
    }
}

fn invalid_grantee(name: &str) -> S3Error {
    s3_error!(
        InvalidArgument,
        "invalid grantee {name:?}: use the ID of an existing user, or the URI of AllUsers or \
         AuthenticatedUsers"
    )
}

async fn validate(cx: &Context, grants: Grants, owner: &str, bucket: &Bucket) -> S3Result<Acl> {
    if grants.len() > MAX_GRANTS {
        return Err(s3_error!(MalformedACLError, "an ACL can have at most {MAX_GRANTS} grants"));
    }
    let mut acl = Acl::of_grants(grants, owner);
    let Acl::Grants(grants) = &mut acl else { return Ok(acl) };
    for (grantee, _) in grants {
        let Grantee::User(name) = grantee else { continue };
        let needs_no_row =
            [owner, &bucket.owner].contains(&&**name) || cx.gateway.identities.is_configured(name);
        match find_user(cx.store(), name).await? {
            Some(user) if user.generation > 0 => {
                *grantee = Grantee::BoundUser(user.name, user.generation)
            }
            None if !needs_no_row => return Err(invalid_grantee(name)),
            _ => {}
        }
    }
    Ok(acl)
}

/// Refuses an ACL that the bucket's ownership controls or public access block forbid.
pub(super) fn check_permitted(acl: &Acl, bucket: &Bucket) -> Result<()> {
    if !bucket.has_acls() {
        return Err(Error::AclsDisabled);
    }
    if acl.is_public() && bucket.blocks().block_public_acls {
        Err(Error::BlockedPublicAccess("the bucket's public access block forbids public ACLs"))
    } else {
        Ok(())
    }
}

/// The ACL of a new object, and its owner's name and id. The owner is `None` if the bucket's owner
/// owns the object.
pub(in crate::api) async fn for_new_object(cx: &Context) -> S3Result<(Acl, Option<(String, u64)>)> {
    let bucket = &cx.auth_state.rules.bucket;
    let canned = cx.declared_header("x-amz-acl");
    let is_handed_over = canned == Some(OWNER_FULL_CONTROL);
    let writer_owns = match bucket.ownership {
        Some(Ownership::ObjectWriter) => true,
        Some(Ownership::BucketOwnerPreferred) => !is_handed_over,
        Some(Ownership::BucketOwnerEnforced) | None => false,
    };
    let owner = cx
        .principal
        .user()
        .filter(|user| writer_owns && user.name != bucket.owner && user.may_own_objects());
    let stored_owner = owner.map(|user| (user.name.clone(), user.id));
    let expects_minio =
        cx.principal.is_from_minio() || cx.auth_state.rules.has_minio_policy_for(&cx.principal);
    if (expects_minio && !may_share(cx, Action::PutObject, cx.resource())?)
        || stays_private(cx).await?
    {
        return Ok((Acl::Private, stored_owner));
    }
    let acl = in_headers(cx, owner.map_or(&bucket.owner, |user| &user.name), bucket).await?;
    if (canned.is_some() && !is_handed_over) || acl != Acl::Private {
        check_permitted(&acl, bucket)?;
    }
    Ok((acl, stored_owner))
}
