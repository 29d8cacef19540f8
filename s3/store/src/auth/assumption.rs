//! Finds the role that a caller wants to assume, and evaluates its trust policy. The gateway and
//! `can-i` share this code.

use std::{borrow::Cow, collections::BTreeMap};

use super::{
    oidc::web_identity::WebIdentity,
    policy::{
        action::Action,
        arn::{ACCOUNT, iam_arn, principal_name},
        key::{Context, Key},
        query::Query,
        trust::Trust,
        work::Work,
    },
    policy_claim,
    principals::Principal,
    registry::names,
    roles::trust_policy,
};
use crate::{
    error::Result,
    metadata::{
        access::identity::{
            self, Entity,
            IdentityKind::{Provider, Role},
        },
        keys::Table,
        store::Store,
    },
};

/// What the `RoleArn` of an STS request refers to.
pub enum RequestedRole {
    Role(String, Box<Entity>),
    /// The ARN is only a placeholder. As on MinIO, applications send an arbitrary ARN to get a
    /// session with their own permissions.
    Placeholder,
    /// The ARN names a missing role of another account, or lacks `role/`, in a store that has roles.
    /// It may be a placeholder or a typing error, and comes with a message that says so.
    Doubtful(String),
    /// The ARN names a role that is missing or ambiguous, with a message that says so. It must not
    /// count as a placeholder, because the role's permissions may be far fewer than the caller's
    /// own.
    Missing(String),
}

/// Resolves a `RoleArn`. As on AWS, the case of the role's name and any path before it are ignored.
pub async fn find_role(store: &Store, arn: &str) -> Result<RequestedRole> {
    let lowercase = arn.to_ascii_lowercase();
    let before = match lowercase.split_once("role/") {
        Some((before, _)) => before,
        None if lowercase.trim().starts_with("arn:aws:iam:") => return mistyped(store, arn).await,
        None => return Ok(RequestedRole::Placeholder),
    };
    let name = arn.trim().trim_end_matches('/').rsplit('/').next().unwrap_or_default();
    if let Some(found) = exactly(store, name).await? {
        return Ok(found);
    }
    let roles = names(store, Table::Roles).await?;
    let deleted = names(store, Table::IdentityChanges).await?;
    let is_meant = |known: &&String| known.eq_ignore_ascii_case(name);
    let meant: Vec<_> = roles.iter().filter(is_meant).collect();
    let was_deleted = deleted.iter().filter(is_meant).any(|it| !meant.contains(&it));
    let cause = match meant[..] {
        _ if was_deleted => "was deleted",
        [only] => match exactly(store, only).await? {
            Some(found) => return Ok(found),
            None => "was deleted",
        },
        [] if roles.is_empty() => return Ok(RequestedRole::Placeholder),
        [] if !before.contains(ACCOUNT) => return Ok(doubtful(name)),
        [] => "does not exist",
        _ => "could be one of several whose names differ only in case",
    };
    Ok(RequestedRole::Missing(format!("the role {} {cause}", name.escape_debug())))
}

/// Resolves an ARN of IAM that lacks `role/`.
async fn mistyped(store: &Store, arn: &str) -> Result<RequestedRole> {
    let has_roles = !names(store, Table::Roles).await?.is_empty();
    Ok(if has_roles { doubtful(arn) } else { RequestedRole::Placeholder })
}

fn doubtful(role: &str) -> RequestedRole {
    RequestedRole::Doubtful(format!(
        "the role {} does not exist: correct its name, or for a session with the caller's own \
         permissions, send a session policy",
        role.escape_debug()
    ))
}

async fn exactly(store: &Store, name: &str) -> Result<Option<RequestedRole>> {
    let role = identity::find::<Entity>(store.catalog(), Role, name).await?;
    Ok(role.map(|role| RequestedRole::Role(name.to_owned(), Box::new(role))))
}

pub fn trust_in_key(
    name: &str,
    role: &Entity,
    caller: &Principal,
    request: &dyn Context,
) -> Result<Trust> {
    let arn = iam_arn(Role, name);
    let query = Query {
        user: caller.user_name(),
        generation: caller.generation(),
        service_account: caller.root_service_account(),
        ..Query::anonymous(Action::AssumeRole, &arn, request)
    };
    Ok(trust_policy(name, role)?.decide(&query, &BTreeMap::new()))
}

/// Returns why the role's trust policy refuses the identity token, or `None` if it admits the
/// token.
pub fn refusal_of_token(
    name: &str,
    role: &Entity,
    identity: &WebIdentity,
    request: &dyn Context,
) -> Result<Option<String>> {
    let WebIdentity { provider_name, provider, token } = identity;
    let arn = iam_arn(Role, name);
    let caller = principal_name(Provider, provider_name);
    let request = WithClaims { request, claims: &token.claims };
    let query = Query {
        user: Some(&caller),
        generation: provider.generation,
        ..Query::anonymous(Action::AssumeRoleWithWebIdentity, &arn, &request)
    };
    let policy = trust_policy(name, role)?;
    if let Some(claim) = policy_claim::for_role(provider, role) {
        let unnamed = || format!("the claim {:?} names no policy", claim.name);
        return Ok(policy
            .denial(&query, &token.unusable)
            .or(token.policies.is_empty().then(unnamed)));
    }
    let cause = match policy.decide(&query, &token.unusable) {
        Trust::Named => return Ok(None),
        Trust::Account => "no statement names the provider".to_owned(),
        Trust::Refused(cause) => cause,
    };
    let claims = policy.tested_claims(&token.claims);
    Ok(Some(format!("its trust policy does not admit the claims {claims}: {cause}")))
}

struct WithClaims<'a> {
    request: &'a dyn Context,
    claims: &'a [(String, String)],
}

impl Context for WithClaims<'_> {
    fn value(&self, key: &Key) -> Option<Cow<'_, str>> {
        self.request.value(key)
    }

    fn request_tags(&self) -> &[(String, String)] {
        &[]
    }

    fn claims(&self) -> &[(String, String)] {
        self.claims
    }

    fn work(&self) -> &Work {
        self.request.work()
    }
}
