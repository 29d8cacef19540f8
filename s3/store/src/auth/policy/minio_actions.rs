//! What MinIO's handlers ask a policy for: which action, on which resource. A policy that is written for MinIO is
//! asked the same here.

use std::borrow::Cow;

use super::{
    action::{
        Action::{self, *},
        Target,
    },
    arn::S3_ARN,
};

/// What MinIO asks for in place of an action that a request needs here.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum OnMinio<'a> {
    /// The action's own counterpart.
    #[default]
    Usual,
    /// Another action.
    Asks(Action),
    /// An action on this key of the bucket.
    AsksOnKey(Action, &'a str),
    /// An action that no request needs here, by its name in lower case.
    AsksForeign(&'a str),
    /// It never does this: no ACL shares anything there.
    Never,
}

/// For the actions that MinIO's language lacks. Its ACL handlers ask for those of the bucket's policy, and the other
/// settings also decide who has access.
pub(super) fn substitute(action: Action) -> Option<Action> {
    match action {
        GetBucketAcl
        | GetObjectAcl
        | GetObjectVersionAcl
        | GetBucketOwnershipControls
        | GetBucketPublicAccessBlock
        | GetBucketWebsite => Some(GetBucketPolicy),
        PutBucketAcl
        | PutObjectAcl
        | PutObjectVersionAcl
        | PutBucketOwnershipControls
        | PutBucketPublicAccessBlock
        | PutBucketWebsite
        | DeleteBucketWebsite => Some(PutBucketPolicy),
        GetBucketUsage => Some(ListBucket),
        _ => None,
    }
}

fn counterpart(action: Action) -> Action {
    match action {
        GetObjectVersion => GetObject,
        DeleteObjectVersion => DeleteObject,
        GetObjectVersionTagging => GetObjectTagging,
        PutObjectVersionTagging => PutObjectTagging,
        DeleteObjectVersionTagging => DeleteObjectTagging,
        ListBucketVersions => ListBucket,
        _ => substitute(action).unwrap_or(action),
    }
}

impl OnMinio<'_> {
    /// The action of MinIO's that allows it, if one does and exists here.
    pub(crate) fn action_for(self, action: Action) -> Option<Action> {
        match self {
            Self::Usual => Some(counterpart(action)),
            Self::Asks(other) | Self::AsksOnKey(other, _) => {
                Some(substitute(other).unwrap_or(other))
            }
            Self::AsksForeign(_) | Self::Never => None,
        }
    }

    /// MinIO calls a bucket `BUCKET/`, and the service `/`.
    pub(super) fn arn_for(self, action: Action, arn: &str) -> Cow<'_, str> {
        let bucket = arn.split('/').next().unwrap_or_default();
        match (action.target(), self) {
            (_, OnMinio::AsksOnKey(_, key)) => [bucket, "/", key].concat().into(),
            (Target::Service, _) => [S3_ARN, "/"].concat().into(),
            (Target::Bucket, _) => [bucket, "/"].concat().into(),
            _ => arn.into(),
        }
    }
}
