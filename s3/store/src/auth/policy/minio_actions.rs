//! The action and the resource that MinIO's handlers check for each request. A policy in MinIO's
//! dialect is evaluated against the same ones here.

use std::borrow::Cow;

use super::{
    action::{
        Action::{self, *},
        Target,
    },
    arn::S3_ARN,
};

/// The permission that MinIO checks in place of the action that a request needs here.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum OnMinio<'a> {
    /// MinIO checks the action's usual counterpart.
    #[default]
    Usual,
    /// MinIO checks this other action.
    Asks(Action),
    /// MinIO checks this action on this key of the bucket.
    AsksOnKey(Action, &'a str),
    /// MinIO checks an action that no request needs here, given by its lowercase name.
    AsksForeign(&'a str),
    /// MinIO has no such permission, because its ACLs never share anything.
    Never,
}

/// Returns the action to check in place of one that MinIO's policy language lacks. MinIO's ACL
/// handlers check the bucket policy actions, and so do the other settings that control access here.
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
    /// Returns the action that a MinIO policy must allow in order to grant `action`, or `None` if
    /// there is none or it does not exist here.
    pub(crate) fn action_for(self, action: Action) -> Option<Action> {
        match self {
            Self::Usual => Some(counterpart(action)),
            Self::Asks(other) | Self::AsksOnKey(other, _) => {
                Some(substitute(other).unwrap_or(other))
            }
            Self::AsksForeign(_) | Self::Never => None,
        }
    }

    /// Returns the ARN that MinIO would check. In an identity's policy, MinIO calls a bucket
    /// `BUCKET/`, and the service `/`. In a bucket's policy, which decides anonymous requests, the
    /// bucket has no slash, so `BUCKET/*` allows nothing on the bucket itself.
    pub(super) fn arn_for(self, action: Action, arn: &str, is_anonymous: bool) -> Cow<'_, str> {
        let bucket = arn.split('/').next().unwrap_or_default();
        match (action.target(), self) {
            (_, OnMinio::AsksOnKey(_, key)) => [bucket, "/", key].concat().into(),
            (Target::Service, _) => [S3_ARN, "/"].concat().into(),
            (Target::Bucket, _) if is_anonymous => bucket.into(),
            (Target::Bucket, _) => [bucket, "/"].concat().into(),
            _ => arn.into(),
        }
    }
}
