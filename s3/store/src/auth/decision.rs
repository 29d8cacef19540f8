//! The result of the access decision, with its reason.

use std::fmt;

use super::policy::{statement::Statement, work::Abort};
use crate::metadata::access::permissions::Permission;

pub const NOT_FOR_SESSIONS: &str = "temporary credentials cannot change users, keys or policies, except those of a role; nor can a key that has a policy";

pub const NO_SHARING: &str = "as on MinIO, its permissions let no ACL share anything: use a bucket policy, or a policy that names the action without a wildcard";

#[derive(Clone, Copy, Debug)]
pub enum Decision<'a> {
    Allowed(Grant<'a>),
    /// Denied by an explicit Deny statement.
    Denied(Source<'a>, &'a Statement),
    /// Denied because the session policy does not allow the request, whatever the user may do.
    OutsideSession,
    /// Denied because the access key's policy does not allow the request, whatever the user may do.
    OutsideKey,
    /// Denied because a user's session, or a key with its own policy, may not change identities or
    /// manage the cluster. It could otherwise give itself lasting or wider access.
    NotForSessions,
    Aborted(Abort),
    NotAllowed,
}

#[derive(Clone, Copy, Debug)]
pub enum Grant<'a> {
    Statement(Source<'a>, &'a Statement),
    BuiltIn(&'a (String, Permission)),
    OwnBuckets,
    BucketOwner,
    ObjectOwner,
    BucketAcl,
    ObjectAcl,
}

/// What the policy behind a decision is attached to. `User` carries the policy's label for
/// messages.
#[derive(Clone, Copy, Debug)]
pub enum Source<'a> {
    User(&'a str),
    Key,
    Session,
    Bucket,
}

impl Decision<'_> {
    pub fn is_allowed(self) -> bool {
        matches!(self, Self::Allowed(_))
    }
}

impl fmt::Display for Decision<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Allowed(grant) => write!(f, "allowed by {grant}"),
            Self::Denied(source, statement) => {
                write!(f, "denied by statement {} of {source}", statement.label)
            }
            Self::OutsideSession => f.write_str("denied: the session policy does not allow it"),
            Self::OutsideKey => f.write_str("denied: the access key's policy does not allow it"),
            Self::NotForSessions => write!(f, "denied: {NOT_FOR_SESSIONS}"),
            Self::Aborted(cause) => write!(f, "denied: {cause}"),
            Self::NotAllowed => f.write_str("denied: no policy, permission or ACL allows it"),
        }
    }
}

impl fmt::Display for Grant<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Statement(source, statement) => {
                write!(f, "statement {} of {source}", statement.label)
            }
            Self::BuiltIn((bucket, permission)) => {
                write!(f, "the built-in permission `{permission}` on {bucket}")
            }
            Self::OwnBuckets => f.write_str("the built-in permission to create buckets"),
            Self::BucketOwner => f.write_str("ownership of the bucket"),
            Self::ObjectOwner => f.write_str("ownership of the object"),
            Self::BucketAcl => f.write_str("the bucket's ACL"),
            Self::ObjectAcl => f.write_str("the object's ACL"),
        }
    }
}

impl fmt::Display for Source<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::User(label) => f.write_str(label),
            Self::Key => f.write_str("the access key's policy"),
            Self::Session => f.write_str("the session policy"),
            Self::Bucket => f.write_str("the bucket policy"),
        }
    }
}
