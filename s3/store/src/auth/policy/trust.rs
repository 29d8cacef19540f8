//! A role's trust policy, which says who may assume it.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    action::Action,
    arn::{name_in_arn, principal_name, split_iam, split_principal},
    document::Policy,
    json::{Json, Members},
    key::Key,
    query::Query,
    statement::{Effect, Statement, is_account, parse_principal},
    trust_validation,
};
use crate::metadata::access::{
    generations::PrincipalBindings,
    identity::{Dialect, IdentityKind},
};

const MAX_BYTES: usize = 4 << 10;
/// Unimplemented STS actions that are accepted because published trust policies name them. Requests
/// that would need them are refused.
const FOREIGN_ACTIONS: [&str; 2] = ["sts:TagSession", "sts:SetSourceIdentity"];
/// The claims that do not identify a caller, because a provider gives the same values to everyone
/// who asks for a token.
const PUBLIC_CLAIMS: [&str; 2] = ["aud", "iss"];

#[derive(Debug)]
pub struct TrustPolicy(Policy);

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Trust {
    /// The trust policy refuses the caller, for a reason that only administrators may see.
    Refused(String),
    /// The trust policy admits the caller by name.
    Named,
    /// The trust policy trusts the whole account, so the caller's own policies decide.
    Account,
}

impl TrustPolicy {
    pub fn parse(text: &str) -> Result<Self, String> {
        if text.len() > MAX_BYTES {
            return Err(format!(
                "it has {} bytes; the limit for a trust policy is {MAX_BYTES}",
                text.len()
            ));
        }
        let policy = Policy::parse(text, Dialect::Aws, |members, position, expansions| {
            let mut statement =
                Statement::parse(on_any_resource(members)?, position, expansions, parse_trusted)?;
            check_actions(&statement)?;
            // There is no session yet, so `jwt:NAME` is the token's claim.
            for condition in &mut statement.conditions {
                if let Key::SessionClaim(name) = condition.key {
                    condition.key = Key::Claim(name.to_owned());
                }
            }
            restricted(statement).map(Some)
        });
        policy.map(Self)
    }

    /// Parses a new trust policy, with stricter rules than for a stored one.
    pub(crate) fn parse_new(text: &str) -> Result<Self, String> {
        let policy = Self::parse(text)?;
        for statement in &policy.0.statements {
            trust_validation::check(statement)
                .map_err(|cause| format!("statement {}: {cause}", statement.label))?;
        }
        Ok(policy)
    }

    pub(crate) fn principals(&self) -> Vec<&str> {
        self.0.principals()
    }

    pub fn keep_bindings_of(&self, old: &Self, bindings: &mut PrincipalBindings) {
        self.0.keep_bindings_of(&old.0, bindings);
    }

    pub fn bound_to(self, bindings: PrincipalBindings) -> Self {
        Self(self.0.bound_to(bindings))
    }

    /// Decides whether the policy trusts the caller. `unusable` lists the claims of the caller's
    /// token that must not be relied on, each with the reason.
    pub fn decide(&self, query: &Query<'_>, unusable: &BTreeMap<String, &str>) -> Trust {
        let caller = query.user.unwrap_or_default();
        let is_successor = self.0.names_predecessor(caller, query.generation);
        let flaw = |statement: &Statement| flaw_of(statement, unusable);
        let first_flaw = |effect| {
            let statements = self.0.statements.iter().filter(|it| it.effect == effect);
            statements.filter(|it| it.names_caller(query, is_successor)).find_map(flaw)
        };
        if let Some(cause) = first_flaw(Effect::Deny) {
            return Trust::Refused(cause);
        }
        let admits_by_name = |statement: &Statement| {
            let is_caller = |name: &str| name == caller || Some(name) == query.service_account;
            !is_successor && statement.principal_names().any(is_caller) && flaw(statement).is_none()
        };
        let trust = match self.0.deciding_statement(query, admits_by_name) {
            Some(statement) if statement.effect == Effect::Allow => Trust::Named,
            Some(statement) => Trust::Refused(format!("statement {} denies it", statement.label)),
            None if self.0.deciding_statement(query, |it| flaw(it).is_none()).is_some() => {
                Trust::Account
            }
            None if is_successor => Trust::Refused(format!(
                "it names an earlier {caller}, which was deleted: set it again to admit this one"
            )),
            None => Trust::Refused(
                first_flaw(Effect::Allow).unwrap_or("no statement allows it".to_owned()),
            ),
        };
        query.work.aborted().map_or(trust, |cause| Trust::Refused(cause.to_string()))
    }

    /// Returns why a Deny statement refuses the caller, or `None` if none does. This is for callers
    /// that need no Allow statement.
    pub(crate) fn denial(
        &self,
        query: &Query<'_>,
        unusable: &BTreeMap<String, &str>,
    ) -> Option<String> {
        let denials = self.0.statements.iter().filter(|it| it.effect == Effect::Deny);
        let flaw =
            denials.filter(|it| it.names_caller(query, false)).find_map(|it| flaw_of(it, unusable));
        let denying = self.0.deciding_statement(query, |_| false);
        flaw.or(denying.map(|statement| format!("statement {} denies it", statement.label)))
            .or(query.work.aborted().map(|cause| cause.to_string()))
    }

    /// Formats the token's values for each claim that the policy tests, to explain a refusal to an
    /// administrator.
    pub(crate) fn tested_claims(&self, claims: &[(String, String)]) -> String {
        let conditions = self.0.statements.iter().flat_map(|statement| &statement.conditions);
        let names = conditions.filter_map(|condition| match &condition.key {
            Key::Claim(name) => Some(name),
            _ => None,
        });
        let describe = |name: &String| {
            let named = claims.iter().filter(|(found, _)| is_same_claim(found, name));
            let values = named.map(|(_, value)| value);
            format!("{name:?}: {:?}", values.collect::<Vec<_>>())
        };
        let described: BTreeSet<_> = names.map(describe).collect();
        format!("{{{}}}", Vec::from_iter(described).join(", "))
    }

    /// Returns the users that the policy's Deny statements name.
    pub fn denied_users(&self) -> impl Iterator<Item = &str> {
        self.0
            .denied_users()
            .into_iter()
            .filter(|name| split_principal(name).0 == IdentityKind::User)
    }
}

fn is_same_claim(one: &str, other: &str) -> bool {
    one.to_lowercase() == other.to_lowercase()
}

/// Returns why a statement cannot be relied on: it tests an unusable claim, or it would admit
/// strangers. `None` means that it is sound.
fn flaw_of(statement: &Statement, unusable: &BTreeMap<String, &str>) -> Option<String> {
    let of_claim = statement.conditions.iter().find_map(|condition| match &condition.key {
        Key::Claim(name) => {
            let (_, reason) = unusable.iter().find(|(found, _)| is_same_claim(found, name))?;
            Some(format!("the claim {name:?} {reason}"))
        }
        _ => None,
    });
    let cause = of_claim.or(trust_validation::check_callers(statement).err())?;
    Some(format!("statement {}: {cause}", statement.label))
}

fn on_any_resource(mut members: Members) -> Result<Members, String> {
    let others = ["Resource", "NotResource", "NotAction", "NotPrincipal"];
    if let Some(element) = others.iter().find(|element| members.contains_key(**element)) {
        return Err(format!("a trust policy has no {element}"));
    }
    if !members.contains_key("Principal") {
        return Err("Principal is required".to_owned());
    }
    members.insert("Resource".to_owned(), Json::Text("*".to_owned()));
    Ok(members)
}

/// Parses the `Principal` of a trust policy, which is either users and `*`, or a single identity
/// provider.
fn parse_trusted(json: Json) -> Result<Vec<String>, String> {
    if matches!(&json, Json::Text(text) if text == "*") {
        return Ok(vec!["*".to_owned()]);
    }
    let mut names = Vec::new();
    let mut has_provider = false;
    for (kind, values) in json.into_object("a Principal other than \"*\"")? {
        has_provider |= kind == "Federated";
        for value in values.into_texts("Principal")? {
            names.push(match &*kind {
                "AWS" => trusted_user(&value)?.to_owned(),
                "Federated" => trusted_provider(&value)?,
                _ => {
                    return Err(format!(
                        "the principal type {kind:?} is not implemented: use AWS or Federated"
                    ));
                }
            });
        }
    }
    names.sort_unstable();
    match names.len() {
        0 => Err("Principal must not be empty".to_owned()),
        2.. if has_provider => Err("a provider needs a statement of its own".to_owned()),
        _ => Ok(names),
    }
}

fn trusted_user(text: &str) -> Result<&str, String> {
    if is_account(text) || split_iam(text).is_some_and(|(_, resource)| resource == "root") {
        return Ok("*");
    }
    match split_principal(parse_principal(text)?) {
        (IdentityKind::User, name) => Ok(name),
        _ => Err(format!("the principal {text:?} is no user, and a session cannot assume a role")),
    }
}

fn trusted_provider(arn: &str) -> Result<String, String> {
    let name = name_in_arn(IdentityKind::Provider, arn)
        .filter(|name| !name.is_empty() && !name.contains('*') && !name.contains("://"));
    name.map(|name| principal_name(IdentityKind::Provider, name)).ok_or_else(|| {
        format!("the principal {arn:?} must be arn:aws:iam::ACCOUNT:oidc-provider/HOST/PATH, without a scheme")
    })
}

fn check_actions(statement: &Statement) -> Result<(), String> {
    for (name, actions) in &statement.action_names.items {
        let assumes = actions.contains(Action::AssumeRole)
            || actions.contains(Action::AssumeRoleWithWebIdentity);
        if !assumes && !FOREIGN_ACTIONS.iter().any(|it| it.eq_ignore_ascii_case(name)) {
            return Err(format!(
                "the action {name:?} must be sts:AssumeRole or sts:AssumeRoleWithWebIdentity"
            ));
        }
    }
    Ok(())
}

/// Enforces that only a statement that names a provider and tests a claim can admit identity
/// tokens.
fn restricted(mut statement: Statement) -> Result<Statement, String> {
    let provider = statement.principals.as_ref().and_then(|names| names.provider());
    let admits_tokens = statement.actions.contains(Action::AssumeRoleWithWebIdentity);
    // A stored policy may test `Aud` in another case, and must still parse. `check_callers` makes
    // such a statement admit nobody.
    let limits_callers = statement.conditions.iter().any(|condition| {
        matches!(&condition.key, Key::Claim(name) if !PUBLIC_CLAIMS.contains(&&**name))
            && condition.requires_text()
    });
    match (statement.effect, provider) {
        (_, Some(_)) if !admits_tokens => {
            Err("a provider needs the action sts:AssumeRoleWithWebIdentity".to_owned())
        }
        (Effect::Allow, Some(name)) if !limits_callers => Err(format!(
            "it must require a claim besides aud and iss, as in \"StringEquals\": {{\"{name}:sub\": …}}, \
             because some providers issue tokens to anyone"
        )),
        (Effect::Allow, None)
            if admits_tokens && !statement.actions.contains(Action::AssumeRole) =>
        {
            Err("sts:AssumeRoleWithWebIdentity needs a Federated principal".to_owned())
        }
        (Effect::Allow, None) => {
            statement.actions = statement.actions.without(Action::AssumeRoleWithWebIdentity);
            Ok(statement)
        }
        _ => Ok(statement),
    }
}
