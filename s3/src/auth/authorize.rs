//! The access decision. Pure.

use super::principals::Principal;
use crate::metadata::{
    access_keys::{ALL_BUCKETS, Permission},
    rows::Acl,
};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Action {
    CreateBucket,
    /// An operation on an existing bucket or its objects that needs this permission.
    Use(Permission),
}

/// What is known about the target of a request. Knowing more can only allow more, so callers read the owner
/// and the ACL only if the bucket's name does not suffice.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Resource<'a> {
    pub(crate) bucket: &'a str,
    pub(crate) owner: Option<&'a str>,
    pub(crate) acl: Acl,
}

pub(crate) fn authorize(principal: &Principal, action: Action, resource: Resource<'_>) -> bool {
    let Principal::Key { access_key, identity } = principal else {
        return matches!(action, Action::Use(needed) if is_granted_by(resource.acl, principal, needed));
    };
    let is_granted = |bucket: &str, needed| {
        let mut grants = identity.rights.iter();
        grants.any(|(name, granted)| (name == ALL_BUCKETS || name == bucket) && *granted >= needed)
    };
    match action {
        Action::CreateBucket => {
            identity.rights.is_empty() || is_granted(ALL_BUCKETS, Permission::All)
        }
        Action::Use(needed) => {
            is_granted(resource.bucket, needed)
                || resource.owner == Some(access_key)
                || is_granted_by(resource.acl, principal, needed)
        }
    }
}

pub(crate) fn is_granted_by(acl: Acl, principal: &Principal, needed: Permission) -> bool {
    match acl {
        Acl::Private => false,
        Acl::AuthenticatedRead => needed == Permission::Read && principal.access_key().is_some(),
        Acl::PublicRead => needed == Permission::Read,
        Acl::PublicReadWrite => needed <= Permission::Write,
    }
}

#[cfg(test)]
mod tests {
    use super::{Permission::*, *};
    use crate::metadata::access_keys::Identity;

    #[test]
    fn the_strongest_of_grant_ownership_and_acl_decides() {
        let identity =
            Identity { rights: vec![("granted".to_owned(), Write)], ..Identity::default() };
        let key = Principal::Key { access_key: "me".to_owned(), identity: identity.into() };
        for (principal, bucket, owner, acl, strongest) in [
            (&key, "granted", "you", Acl::Private, Some(Write)),
            (&key, "other", "you", Acl::Private, None),
            (&key, "other", "me", Acl::Private, Some(All)),
            (&key, "other", "you", Acl::AuthenticatedRead, Some(Read)),
            (&Principal::Anonymous, "other", "", Acl::AuthenticatedRead, None),
            (&Principal::Anonymous, "other", "you", Acl::PublicRead, Some(Read)),
            (&Principal::Anonymous, "other", "you", Acl::PublicReadWrite, Some(Write)),
        ] {
            let resource = Resource { bucket, owner: Some(owner), acl };
            for needed in [Read, Write, All] {
                assert_eq!(
                    authorize(principal, Action::Use(needed), resource),
                    Some(needed) <= strongest
                );
            }
            assert!(!authorize(principal, Action::CreateBucket, resource));
        }
    }
}
