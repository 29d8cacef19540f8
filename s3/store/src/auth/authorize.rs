//! The one place where access is decided. It follows AWS's rules: an explicit deny wins, then any
//! allow, and otherwise the request is denied. This file does no I/O.

use super::{
    bucket_rules::BucketRules,
    decision::{Decision, Grant, Source},
    policy::{
        action::{AclNeed, Action},
        arn::{S3_ARN, iam_arn},
        document::Policy,
        key::Context,
        minio_actions::OnMinio,
        query::Query,
        statement::{Effect, Statement},
    },
    principals::{Principal, User},
};
use crate::metadata::{
    access::{
        acl::{Acl, AclPermission, Grantee},
        identity::{Dialect, IdentityKind},
        permissions::ALL_BUCKETS,
    },
    rows::{Bucket, ObjectMetadata},
};

/// The resource that a request acts on, with the stored state that the access decision needs.
#[derive(Clone, Copy, Debug, Default)]
pub struct Resource<'a> {
    /// The bucket's name. It is empty if the resource is the service, an identity or the cluster.
    pub bucket: &'a str,
    pub key: Option<&'a str>,
    /// The kind and name of the identity that an `iam` action acts on.
    pub identity: Option<(IdentityKind, &'a str)>,
    pub is_cluster: bool,
    /// The bucket's row and policy, or `None` if the bucket does not exist.
    pub rules: Option<&'a BucketRules>,
    /// The existing version that the request reads or changes.
    pub object: Option<&'a ObjectMetadata>,
    /// Overrides the ACL permission that the action usually requires.
    pub acl_need: Option<AclNeed>,
    pub on_minio: OnMinio<'a>,
}

impl<'a> Resource<'a> {
    pub fn bucket(name: &'a str, rules: &'a BucketRules) -> Self {
        Self { bucket: name, rules: Some(rules), ..Self::default() }
    }

    pub fn user(name: &'a str) -> Self {
        Self::identity(IdentityKind::User, name)
    }

    pub fn identity(kind: IdentityKind, name: &'a str) -> Self {
        Self { identity: Some((kind, name)), ..Self::default() }
    }

    pub fn cluster() -> Self {
        Self { is_cluster: true, ..Self::default() }
    }

    pub fn with_key(self, key: &'a str) -> Self {
        Self { key: Some(key), ..self }
    }

    pub fn with_object(self, object: &'a ObjectMetadata) -> Self {
        Self { object: Some(object), ..self }
    }

    pub fn where_minio_asks(self, action: Action) -> Self {
        Self { on_minio: OnMinio::Asks(action), ..self }
    }

    /// Marks this as a check of the permission to set an ACL that grants access to non-owners,
    /// which MinIO never does.
    pub fn to_be_shared(self) -> Self {
        Self { on_minio: OnMinio::Never, ..self }
    }

    pub fn arn(&self) -> String {
        match (self.identity, self.bucket, self.key) {
            _ if self.is_cluster => "*".to_owned(),
            (Some((kind, name)), ..) => iam_arn(kind, name),
            (None, "", _) => [S3_ARN, "*"].concat(),
            (None, bucket, None) => [S3_ARN, bucket].concat(),
            (None, bucket, Some(key)) => [S3_ARN, bucket, "/", key].concat(),
        }
    }
}

pub fn authorize<'a>(
    principal: &'a Principal,
    action: Action,
    resource: Resource<'a>,
    request: &dyn Context,
) -> Decision<'a> {
    let is_derived = (principal.is_session() && principal.role_session().is_none())
        || principal.key_policy().is_some();
    if is_derived && (action.changes_identities() || action == Action::ManageCluster) {
        return Decision::NotForSessions;
    }
    // A service account of the root key that has no policy gets only what MinIO can grant, and
    // MinIO never shares by ACL.
    if resource.on_minio == OnMinio::Never
        && principal.root_service_account().is_some()
        && principal.key_policy().is_none()
    {
        return Decision::NotAllowed;
    }
    let rules = resource.rules.filter(|_| action.is_s3());
    let bucket_policy = rules
        .filter(|_| !principal.user().is_some_and(|user| user.ignores_bucket_policies))
        .filter(|rules| !is_exempt_from_bucket_policy(principal, action, &rules.bucket))
        .and_then(|rules| rules.policy.as_deref())
        // MinIO applies a bucket's policy only to anonymous requests.
        .filter(|policy| policy.dialect == Dialect::Aws || principal.credential().is_none());
    let mut by_statement = None;
    if bucket_policy.is_some() || principal.has_policies() {
        let arn = resource.arn();
        let query = query_of(principal, action, resource, &arn, request);
        let is_restricted = rules.is_some_and(|it| it.bucket.blocks().restrict_public_buckets);
        let decision = by_policies(principal, bucket_policy, is_restricted, &query);
        match query.work.aborted().map_or(decision, Decision::Aborted) {
            Decision::Allowed(grant) => by_statement = Some(grant),
            Decision::NotAllowed => {}
            refusal => return refusal,
        }
    }
    by_statement
        .or_else(|| built_in(principal.user()?, action, resource.bucket))
        .or_else(|| by_ownership_or_acl(principal.user(), action, &rules?.bucket, resource))
        .map_or(Decision::NotAllowed, Decision::Allowed)
}

/// What the statements of policies are matched against. `arn` is that of the resource.
pub(super) fn query_of<'a>(
    principal: &'a Principal,
    action: Action,
    resource: Resource<'a>,
    arn: &'a str,
    request: &'a dyn Context,
) -> Query<'a> {
    Query {
        user: principal.user_name(),
        generation: principal.generation(),
        service_account: principal.root_service_account(),
        is_session: principal.is_session(),
        role_session: principal.role_session(),
        action,
        on_minio: resource.on_minio,
        arn,
        existing_tags: resource.object.map(|object| &object.tags),
        request,
        work: request.work(),
    }
}

/// Whether the principal may perform the action regardless of the bucket policy. The bucket's owner
/// and administrators can always manage that policy, so that it cannot lock everyone out for good.
pub fn is_exempt_from_bucket_policy(
    principal: &Principal,
    action: Action,
    bucket: &Bucket,
) -> bool {
    matches!(action, Action::GetBucketPolicy | Action::PutBucketPolicy | Action::DeleteBucketPolicy)
        && principal.user().is_some_and(|user| controls(user, bucket) || user.is_administrator())
}

fn controls(user: &User, bucket: &Bucket) -> bool {
    user.has_own_buckets() && user.owns(bucket)
}

fn by_policies<'a>(
    principal: &'a Principal,
    bucket_policy: Option<&'a Policy>,
    is_restricted: bool,
    query: &Query<'_>,
) -> Decision<'a> {
    let of_user = principal.user().into_iter().flat_map(|user| &user.policies);
    let granting = of_user
        .map(|held| (Source::User(&held.label), &held.policy, held.may_grant))
        .chain(bucket_policy.map(|policy| (Source::Bucket, policy, true)));
    let mut grant = None;
    for (source, policy, is_enabled) in granting {
        let may_grant =
            |it: &Statement| is_enabled && grant.is_none() && !(is_restricted && it.is_public);
        match policy.deciding_statement(query, may_grant) {
            Some(it) if it.effect == Effect::Deny => return Decision::Denied(source, it),
            Some(it) => grant = Some(Grant::Statement(source, it)),
            None => {}
        }
    }
    let limits = [
        (principal.key_policy(), Source::Key, Decision::OutsideKey),
        (principal.session_policy(), Source::Session, Decision::OutsideSession),
    ];
    for (policy, source, outside) in limits {
        match policy.map(|policy| policy.deciding_statement(query, |_| true)) {
            Some(None) => return outside,
            Some(Some(it)) if it.effect == Effect::Deny => return Decision::Denied(source, it),
            _ => {}
        }
    }
    grant.map_or(Decision::NotAllowed, Decision::Allowed)
}

fn built_in<'a>(user: &'a User, action: Action, bucket: &str) -> Option<Grant<'a>> {
    let scope = match action {
        Action::CreateBucket if user.has_own_buckets() => return Some(Grant::OwnBuckets),
        Action::CreateBucket | Action::ListAllMyBuckets => ALL_BUCKETS,
        _ if action.is_s3() => bucket,
        _ => ALL_BUCKETS,
    };
    user.right(scope, action.permission()).map(Grant::BuiltIn)
}

fn by_ownership_or_acl(
    caller: Option<&User>,
    action: Action,
    bucket: &Bucket,
    resource: Resource<'_>,
) -> Option<Grant<'static>> {
    if caller.is_some_and(|user| controls(user, bucket)) {
        return Some(Grant::BucketOwner);
    }
    let grants = |acl: &Acl, needed, writer: Option<&str>| {
        let includes = |grantee: &Grantee| match grantee.user() {
            // Ignore grants to an owner: every ACL that a client reads contains one, and the client
            // writes it back.
            Some((name, _)) if name == bucket.owner || Some(name) == writer => false,
            Some(named) => caller.is_some_and(|user| named == (&*user.name, user.generation)),
            None if bucket.blocks().ignore_public_acls => false,
            None => caller.is_some() || *grantee == Grantee::Everyone,
        };
        let suffices = |granted| granted == needed || granted == AclPermission::FullControl;
        acl.stated().iter().any(|(grantee, granted)| suffices(*granted) && includes(grantee))
    };
    let is_caller = |(name, id): &(String, u64)| {
        caller.is_some_and(|user| user.name == *name && user.id == *id && user.may_own_objects())
    };
    match resource.acl_need.unwrap_or(action.acl_need()) {
        _ if !bucket.has_acls() => None,
        AclNeed::Never => None,
        AclNeed::Bucket(needed) => grants(&bucket.acl, needed, None).then_some(Grant::BucketAcl),
        AclNeed::Object(_) if bucket.writer_of(resource.object?).is_some_and(is_caller) => {
            Some(Grant::ObjectOwner)
        }
        AclNeed::Object(needed) => {
            let ObjectMetadata { acl, owner, .. } = resource.object?;
            let writer = owner.as_ref().filter(|writer| !is_caller(writer));
            grants(acl, needed, writer.map(|(name, _)| &**name)).then_some(Grant::ObjectAcl)
        }
    }
}
