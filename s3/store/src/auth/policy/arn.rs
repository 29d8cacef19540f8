//! Formats and parses ARNs. A cluster is one account, so the account id in a policy's ARNs is
//! ignored.
//!
//! A user's principal name is its plain name. That of a role or a provider is the resource part of
//! its ARN, such as `role/NAME`.

use crate::metadata::access::identity::IdentityKind;

pub const ACCOUNT: &str = "000000000000";
pub const S3_ARN: &str = "arn:aws:s3:::";
pub(super) const IAM_ARN: &str = "arn:aws:iam::";

fn resource_prefix(kind: IdentityKind) -> &'static str {
    match kind {
        IdentityKind::User => "user/",
        IdentityKind::Group => "group/",
        IdentityKind::Role => "role/",
        IdentityKind::Policy => "policy/",
        IdentityKind::Provider => "oidc-provider/",
    }
}

pub fn iam_arn(kind: IdentityKind, name: &str) -> String {
    format!("{IAM_ARN}{ACCOUNT}:{}{name}", resource_prefix(kind))
}

pub fn user_arn(name: &str) -> String {
    iam_arn(IdentityKind::User, name)
}

/// Returns the name in an IAM ARN, or `None` unless the ARN is of this kind.
pub fn name_in_arn(kind: IdentityKind, arn: &str) -> Option<&str> {
    split_iam(arn)?.1.strip_prefix(resource_prefix(kind))
}

pub(crate) fn principal_name(kind: IdentityKind, name: &str) -> String {
    match kind {
        IdentityKind::User => name.to_owned(),
        _ => [resource_prefix(kind), name].concat(),
    }
}

/// Splits a principal name, such as `role/NAME`, into its kind and its plain name.
pub fn split_principal(name: &str) -> (IdentityKind, &str) {
    let split = |kind| Some((kind, name.strip_prefix(resource_prefix(kind))?));
    split(IdentityKind::Role)
        .or_else(|| split(IdentityKind::Provider))
        .unwrap_or((IdentityKind::User, name))
}

/// Splits an IAM ARN into its account and its resource.
pub(super) fn split_iam(text: &str) -> Option<(&str, &str)> {
    text.strip_prefix(IAM_ARN)?.split_once(':')
}

/// Rewrites an IAM ARN to use this cluster's account id. Returns `None` unless it is the ARN of an
/// identity, or a pattern for identities.
pub(super) fn in_own_account(text: &str) -> Option<String> {
    let (_, resource) = split_iam(text)?;
    let is_known =
        IdentityKind::ALL.iter().any(|kind| resource.starts_with(resource_prefix(*kind)));
    (is_known || resource == "*").then(|| format!("{IAM_ARN}{ACCOUNT}:{resource}"))
}
