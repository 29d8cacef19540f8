//! The names of resources. A cluster is one account, so the account in a policy's ARNs is not compared.
//!
//! As a principal, a user has its plain name, and a role or a provider has the resource of its ARN: `role/NAME`.

use crate::metadata::identity::IdentityKind;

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

/// None unless it is an ARN of this kind.
pub fn name_in_arn(kind: IdentityKind, arn: &str) -> Option<&str> {
    split_iam(arn)?.1.strip_prefix(resource_prefix(kind))
}

pub(crate) fn principal_name(kind: IdentityKind, name: &str) -> String {
    match kind {
        IdentityKind::User => name.to_owned(),
        _ => [resource_prefix(kind), name].concat(),
    }
}

/// The kind and the plain name of a principal.
pub fn split_principal(name: &str) -> (IdentityKind, &str) {
    let split = |kind| Some((kind, name.strip_prefix(resource_prefix(kind))?));
    split(IdentityKind::Role)
        .or_else(|| split(IdentityKind::Provider))
        .unwrap_or((IdentityKind::User, name))
}

/// The account and the resource of an IAM ARN.
pub(super) fn split_iam(text: &str) -> Option<(&str, &str)> {
    text.strip_prefix(IAM_ARN)?.split_once(':')
}

/// None unless it is the ARN of identities.
pub(super) fn in_own_account(text: &str) -> Option<String> {
    let (_, resource) = split_iam(text)?;
    let is_known =
        IdentityKind::ALL.iter().any(|kind| resource.starts_with(resource_prefix(*kind)));
    (is_known || resource == "*").then(|| format!("{IAM_ARN}{ACCOUNT}:{resource}"))
}
