//! The hints that `can-i` adds to a denial, which explain why a policy, an ACL or ownership does
//! not apply.

use super::{
    authorize::Resource,
    decision::NO_SHARING,
    policy::{
        action::{Action, Target},
        minio_differences::stricter_operations,
    },
    principals::{Principal, User},
};
use crate::metadata::access::{acl::Acl, identity::Dialect};

pub(super) fn for_denial(
    principal: &Principal,
    action: Action,
    resource: Resource<'_>,
) -> Vec<String> {
    let Some(user) = principal.user() else { return Vec::new() };
    let name = &user.name;
    let mut hints = Vec::new();
    for place in references_to_predecessor(user, resource) {
        hints.push(format!("{place} an earlier {name}, which was deleted"));
    }
    let bucket_policy = resource.rules.and_then(|rules| rules.policy.as_ref());
    if bucket_policy.is_some_and(|policy| policy.dialect == Dialect::Minio) {
        hints.push(
            "in MinIO's dialect, the bucket policy applies only to anonymous requests".to_owned(),
        );
    }
    let writer = resource.object.and_then(|object| object.owner.as_ref());
    if writer.is_some_and(|(writer, _)| writer == name) && !user.may_own_objects() {
        hints.push("owning an object gives nothing to a role, or to a user who has no permission or only policies for MinIO".to_owned());
    }
    if principal.is_from_minio() {
        match resource.on_minio.action_for(action) {
            None => hints.push(NO_SHARING.to_owned()),
            Some(asked) if asked != action => {
                hints.push(format!("a policy for MinIO must allow {asked} for this"))
            }
            Some(_) if action.target() == Target::Bucket => hints.push(format!("a wildcard in a policy for MinIO must match {}/", resource.bucket)),
Some(_) if action.changes_identities() => hints.push("a policy for MinIO that denies any change of identities also denies those of inline policies, roles and providers".to_owned()),
Some(_) => {}
        }
    }
    hints
}

/// Returns a warning if an upload is allowed, but its other requests, such as UploadPart, might be
/// denied.
pub(super) fn for_upload(principal: &Principal) -> Option<&'static str> {
    let held = principal.user()?.policies.iter().map(|held| &held.policy);
    let mut for_minio =
        held.chain(principal.key_policy()).filter(|it| it.dialect == Dialect::Minio);
    for_minio.any(|policy| stricter_operations(policy).contains("UploadPart")).then_some("a policy for MinIO also judges parts and form uploads without the upload's headers and tags, and a copy's source without its tags: ask again without them")
}

fn references_to_predecessor(user: &User, resource: Resource<'_>) -> Vec<&'static str> {
    let Some(rules) = resource.rules else { return Vec::new() };
    let is_in = |acl: &Acl| {
        let mut grantees = acl.stated().iter().filter_map(|(grantee, _)| grantee.user());
        grantees.any(|(name, generation)| name == user.name && generation != user.generation)
    };
    let places = [
        (
            rules
                .policy
                .as_ref()
                .is_some_and(|it| it.names_predecessor(&user.name, user.generation)),
            "until it is set again, the bucket policy names",
        ),
        (rules.bucket.owner == user.name && !user.owns(&rules.bucket), "the bucket's owner is"),
        (is_in(&rules.bucket.acl), "the bucket's ACL names"),
        (resource.object.is_some_and(|object| is_in(&object.acl)), "the object's ACL names"),
    ];
    places.into_iter().filter_map(|(holds, place)| holds.then_some(place)).collect()
}
