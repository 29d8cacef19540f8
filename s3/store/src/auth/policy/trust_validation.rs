//! Finds the statements of a trust policy that would admit strangers, or whose conditions would have no effect.

use super::{
    action::Action,
    condition::Condition,
    key::Key,
    pattern::Pattern,
    statement::{Effect, Statement},
};

/// The issuers from which anyone can get a token, each with the claims that identify one of its
/// customers.
const SHARED_ISSUERS: [(&str, &[&str]); 4] = [
    (
        "token.actions.githubusercontent.com",
        &[
            "sub",
            "repository",
            "repository_id",
            "repository_owner",
            "repository_owner_id",
            "enterprise",
            "enterprise_id",
            "workflow_ref",
            "job_workflow_ref",
        ],
    ),
    ("gitlab.com", &["sub", "namespace_id", "namespace_path", "project_id", "project_path"]),
    (
        "app.terraform.io",
        &[
            "sub",
            "terraform_organization_id",
            "terraform_organization_name",
            "terraform_project_id",
            "terraform_workspace_id",
        ],
    ),
    ("agent.buildkite.com", &["sub", "organization_id", "organization_slug", "pipeline_id"]),
];
/// The claims that do not identify a project at any CI service, because the jobs of different
/// projects share their values.
const COMMON_CLAIMS: [&str; 10] = [
    "aud",
    "iss",
    "base_ref",
    "event_name",
    "head_ref",
    "ref",
    "ref_path",
    "ref_protected",
    "ref_type",
    "workflow",
];

pub(super) fn check(statement: &Statement) -> Result<(), String> {
    check_callers(statement)?;
    statement.conditions.iter().try_for_each(|condition| check_keys(statement, condition))
}

fn provider(statement: &Statement) -> Option<&str> {
    statement.principals.as_ref()?.provider()
}

/// Fails if an Allow statement for a provider would admit the jobs of anyone's project. A stored
/// statement that fails this check admits nobody.
pub(super) fn check_callers(statement: &Statement) -> Result<(), String> {
    let (Effect::Allow, Some(provider)) = (statement.effect, provider(statement)) else {
        return Ok(());
    };
    let shared = SHARED_ISSUERS.iter().find(|(issuer, _)| *issuer == provider);
    let limits_callers = |condition: &Condition| {
        let Key::Claim(claim) = &condition.key else { return false };
        let claim = claim.to_lowercase();
        condition.requires_text()
            && match shared {
                Some((_, claims)) => {
                    claims.contains(&&*claim) && condition.patterns().iter().all(names_customer)
                }
                None => !COMMON_CLAIMS.contains(&&*claim),
            }
    };
    if statement.conditions.iter().any(limits_callers) {
        Ok(())
    } else {
        Err(format!(
            "it admits the jobs of anyone's project: require {provider}:sub, with the owner's whole name before any wildcard"
        ))
    }
}

/// Whether a pattern spells out a customer's whole name before any wildcard. `repo:acme/*` does,
/// but `repo:*` and `repo:acme*` do not.
fn names_customer(pattern: &Pattern) -> bool {
    let start = pattern.literal_start();
    let after_label = start.split_once(':').map_or(start, |(_, rest)| rest);
    pattern.is_fixed() || after_label.contains(['/', ':', '@'])
}

fn check_keys(statement: &Statement, condition: &Condition) -> Result<(), String> {
    let exists = |key: &Key| match key {
        Key::Claim(_) => statement.actions.contains(Action::AssumeRoleWithWebIdentity),
        Key::SourceIp
        | Key::SecureTransport
        | Key::CurrentTime
        | Key::EpochTime
        | Key::Referer
        | Key::UserAgent => true,
        Key::UserName
        | Key::UserId
        | Key::PrincipalArn
        | Key::PrincipalType
        | Key::AuthType
        | Key::SignatureVersion => {
            provider(statement).is_none() && statement.actions.contains(Action::AssumeRole)
        }
        _ => false,
    };
    if condition.keys().all(exists) {
        Ok(())
    } else {
        Err(format!(
            "its callers have no condition key {:?}, or lack a variable in its value",
            condition.key_name
        ))
    }
}
