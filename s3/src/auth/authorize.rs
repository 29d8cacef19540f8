//! The one access decision, by AWS's rules: an explicit deny wins, then any allow, else it is denied. Pure.

use std::borrow::Cow;

use super::{
    bucket_rules::BucketRules,
    decision::{Decision, Grant, Source},
    policy::{
        action::{AclNeed, Action},
        document::Policy,
        key::{Context, Key},
        statement::{Effect, Query, S3_ARN, Statement, user_arn},
    },
    principals::{Principal, User},
};
use crate::metadata::{
    access_keys::ALL_BUCKETS,
    acl::{Acl, AclPermission, Grantee},
    rows::{Bucket, ObjectMetadata},
};

/// What a request acts on.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Resource<'a> {
    /// Empty for the service and for a user.
    pub(crate) bucket: &'a str,
    pub(crate) key: Option<&'a str>,
    /// The target of an `iam` action.
    pub(crate) user: Option<&'a str>,
    /// None if the bucket does not exist.
    pub(crate) rules: Option<&'a BucketRules>,
    /// The existing version that the request reads or changes.
    pub(crate) object: Option<&'a ObjectMetadata>,
    /// Replaces what the action usually needs of an ACL.
    pub(crate) acl_need: Option<AclNeed>,
}

impl<'a> Resource<'a> {
    pub(crate) fn bucket(name: &'a str, rules: &'a BucketRules) -> Self {
        Self { bucket: name, rules: Some(rules), ..Self::default() }
    }

    pub(crate) fn with_key(self, key: &'a str) -> Self {
        Self { key: Some(key), ..self }
    }

    pub(crate) fn with_object(self, object: &'a ObjectMetadata) -> Self {
        Self { object: Some(object), ..self }
    }

    pub(crate) fn arn(&self) -> String {
        match (self.user, self.bucket, self.key) {
            (Some(name), ..) => user_arn(name),
            (None, "", _) => [S3_ARN, "*"].concat(),
            (None, bucket, None) => [S3_ARN, bucket].concat(),
            (None, bucket, Some(key)) => [S3_ARN, bucket, "/", key].concat(),
        }
    }
}

pub(crate) fn authorize<'a>(
    principal: &'a Principal,
    action: Action,
    resource: Resource<'a>,
    request: &dyn Context,
) -> Decision<'a> {
    let rules = resource.rules.filter(|_| action.is_s3());
    let bucket_policy = rules
        .filter(|rules| !is_exempt_from_bucket_policy(principal, action, &rules.bucket))
        .and_then(|rules| rules.policy.as_deref());
    let mut by_statement = None;
    if bucket_policy.is_some() || principal.has_policies() {
        let (arn, context) =
            (resource.arn(), Facts { principal, object: resource.object, request });
        let query = Query { user: principal.user_name(), action, arn: &arn, context: &context };
        let is_restricted = rules.is_some_and(|it| it.bucket.blocks().restrict_public_buckets);
        match by_policies(principal, bucket_policy, is_restricted, query) {
            Decision::Allowed(grant) => by_statement = Some(grant),
            Decision::NotAllowed => {}
            refusal => return refusal,
        }
    }
    by_statement
        .or_else(|| built_in(principal.user()?, action, resource.bucket))
        .or_else(|| by_ownership_or_acl(principal.user_name(), action, &rules?.bucket, resource))
        .map_or(Decision::NotAllowed, Decision::Allowed)
}

/// So that no policy can lock everyone out of a bucket for good.
pub(crate) fn is_exempt_from_bucket_policy(
    principal: &Principal,
    action: Action,
    bucket: &Bucket,
) -> bool {
    matches!(action, Action::GetBucketPolicy | Action::PutBucketPolicy | Action::DeleteBucketPolicy)
        && principal.user().is_some_and(|user| user.name == bucket.owner || user.is_administrator())
}

fn by_policies<'a>(
    principal: &'a Principal,
    bucket_policy: Option<&'a Policy>,
    is_restricted: bool,
    query: Query<'_>,
) -> Decision<'a> {
    let of_user = principal.user().into_iter().flat_map(|user| &user.policies);
    let granting = of_user
        .map(|(name, policy)| (Source::UserPolicy(name), policy))
        .chain(bucket_policy.map(|policy| (Source::BucketPolicy, policy)));
    let session = principal.session_policy();
    for (source, policy) in granting.clone().chain(session.map(|it| (Source::SessionPolicy, it))) {
        if let Some(statement) = policy.applying(Effect::Deny, query).next() {
            return Decision::Denied(source, statement);
        }
    }
    if session.is_some_and(|policy| policy.applying(Effect::Allow, query).next().is_none()) {
        return Decision::OutsideSession;
    }
    let is_in_force = |statement: &&Statement| !(is_restricted && statement.is_public());
    for (source, policy) in granting {
        if let Some(statement) = policy.applying(Effect::Allow, query).find(is_in_force) {
            return Decision::Allowed(Grant::Statement(source, statement));
        }
    }
    Decision::NotAllowed
}

fn built_in<'a>(user: &'a User, action: Action, bucket: &str) -> Option<Grant<'a>> {
    let scope = match action {
        Action::CreateBucket if user.rights.as_ref().is_some_and(Vec::is_empty) => {
            return Some(Grant::OwnBuckets);
        }
        Action::CreateBucket | Action::ListAllMyBuckets => ALL_BUCKETS,
        _ if action.is_s3() => bucket,
        _ => ALL_BUCKETS,
    };
    user.right(scope, action.permission()).map(Grant::BuiltIn)
}

fn by_ownership_or_acl(
    user: Option<&str>,
    action: Action,
    bucket: &Bucket,
    resource: Resource<'_>,
) -> Option<Grant<'static>> {
    if user == Some(&bucket.owner) {
        return Some(Grant::BucketOwner);
    }
    let grants = |acl: &Acl, needed| {
        let includes = |grantee: &Grantee| match grantee {
            Grantee::User(name) => user == Some(name),
            _ if bucket.blocks().ignore_public_acls => false,
            Grantee::Authenticated => user.is_some(),
            Grantee::Everyone => true,
        };
        let suffices = |granted| granted == needed || granted == AclPermission::FullControl;
        acl.stated().iter().any(|(grantee, granted)| suffices(*granted) && includes(grantee))
    };
    match resource.acl_need.unwrap_or(action.acl_need()) {
        _ if !bucket.has_acls() => None,
        AclNeed::Never => None,
        AclNeed::Bucket(needed) => grants(&bucket.acl, needed).then_some(Grant::BucketAcl),
        AclNeed::Object(_) if user == Some(bucket.owner_of(resource.object?)) => {
            Some(Grant::ObjectOwner)
        }
        AclNeed::Object(needed) => {
            grants(&resource.object?.acl, needed).then_some(Grant::ObjectAcl)
        }
    }
}

/// The request's condition keys, and those that follow from its principal and its object.
struct Facts<'a> {
    principal: &'a Principal,
    object: Option<&'a ObjectMetadata>,
    request: &'a dyn Context,
}

impl Context for Facts<'_> {
    fn value(&self, key: &Key) -> Option<Cow<'_, str>> {
        let user = self.principal.user_name();
        match key {
            Key::UserName => user.map(Cow::from),
            Key::PrincipalArn => user.map(|name| user_arn(name).into()),
            Key::PrincipalType => Some(Cow::from(match self.principal.credential() {
                None => "Anonymous",
                Some(credential) if credential.session.is_some() => "AssumedRole",
                Some(_) => "User",
            })),
            Key::ExistingTag(name) if self.object.is_some() => {
                self.object?.tags.get(name).map(Cow::from)
            }
            _ => self.request.value(key),
        }
    }

    fn request_tag_keys(&self) -> Vec<String> {
        self.request.request_tag_keys()
    }
}
