//! One statement of a policy: parsed from JSON, and matched against a request.

use super::{
    action::{Action, ActionSet},
    condition::Condition,
    json::{Json, Members, refuse_remaining},
    key::Context,
    pattern::{Pattern, Wildcards},
};

/// A cluster is one account. The account in a policy's ARNs is not compared with it.
pub(crate) const ACCOUNT: &str = "000000000000";
pub(crate) const S3_ARN: &str = "arn:aws:s3:::";
const IAM_ARN: &str = "arn:aws:iam::";

pub(crate) fn user_arn(name: &str) -> String {
    format!("{IAM_ARN}{ACCOUNT}:user/{name}")
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Effect {
    Allow,
    Deny,
}

/// What a statement is matched against.
#[derive(Clone, Copy)]
pub(crate) struct Query<'a> {
    /// None for an anonymous request.
    pub(crate) user: Option<&'a str>,
    pub(crate) action: Action,
    pub(crate) arn: &'a str,
    pub(crate) context: &'a dyn Context,
}

#[derive(Debug)]
pub(crate) struct Statement {
    /// Its position, from 1, and its `Sid` if it has one.
    pub(crate) label: String,
    pub(crate) effect: Effect,
    /// None in the policy of a user or a session.
    pub(super) principals: Option<Selection<String>>,
    actions: ActionSet,
    pub(super) resources: Selection<Pattern>,
    conditions: Vec<Condition>,
}

/// The items of an element such as `Resource`, or of its negation `NotResource`.
#[derive(Debug)]
pub(super) struct Selection<T> {
    pub(super) items: Vec<T>,
    pub(super) is_negated: bool,
}

impl<T> Selection<T> {
    fn parse(
        members: &mut Members,
        name: &str,
        parse: impl Fn(Json) -> Result<Vec<T>, String>,
    ) -> Result<Option<Self>, String> {
        match (members.remove(name), members.remove(&format!("Not{name}"))) {
            (Some(_), Some(_)) => Err(format!("{name} and Not{name} cannot be combined")),
            (Some(json), None) => Ok(Some(Self { items: parse(json)?, is_negated: false })),
            (None, Some(json)) => Ok(Some(Self { items: parse(json)?, is_negated: true })),
            (None, None) => Ok(None),
        }
    }

    fn selects(&self, matches: impl Fn(&T) -> bool) -> bool {
        self.items.iter().any(matches) != self.is_negated
    }
}

impl Statement {
    pub(super) fn parse(json: Json, position: usize) -> Result<Self, String> {
        let mut members = json.into_object("a statement")?;
        let label = match members.remove("Sid").map(|sid| sid.into_text("Sid")).transpose()? {
            Some(sid) if !sid.is_empty() => format!("{position} ({sid:?})"),
            _ => position.to_string(),
        };
        let effect = match members.remove("Effect") {
            Some(Json::Text(text)) if text == "Allow" => Effect::Allow,
            Some(Json::Text(text)) if text == "Deny" => Effect::Deny,
            _ => return Err("Effect must be Allow or Deny".to_owned()),
        };
        let principals = Selection::parse(&mut members, "Principal", parse_principals)?;
        if effect == Effect::Allow && principals.as_ref().is_some_and(|it| it.is_negated) {
            return Err("NotPrincipal requires the effect Deny".to_owned());
        }
        let actions = Selection::parse(&mut members, "Action", |json| json.into_texts("Action"))?;
        let resources = Selection::parse(&mut members, "Resource", parse_resources)?;
        let conditions = members.remove("Condition").map_or(Ok(Vec::new()), parse_conditions)?;
        refuse_remaining(&members)?;
        let actions = actions.ok_or("Action is required")?;
        let named = ActionSet::parse(&actions.items)?;
        Ok(Self {
            label,
            effect,
            principals,
            actions: if actions.is_negated { named.complement() } else { named },
            resources: resources.ok_or("Resource is required")?,
            conditions,
        })
    }

    pub(crate) fn applies_to(&self, query: Query<'_>) -> bool {
        let is_caller = |name: &String| name == "*" || Some(&**name) == query.user;
        self.actions.contains(query.action)
            && self.principals.as_ref().is_none_or(|names| names.selects(is_caller))
            && self.resources.selects(|pattern| pattern.matches(query.arn, query.context))
            && self.conditions.iter().all(|condition| condition.holds(query.context))
    }

    /// Whether it allows something to callers that it does not name.
    pub(crate) fn is_public(&self) -> bool {
        self.effect == Effect::Allow
            && self.principals.as_ref().is_some_and(|names| names.selects(|name| name == "*"))
            && !self.conditions.iter().any(Condition::limits_callers)
    }
}

/// The names of users, where `*` is everyone.
fn parse_principals(json: Json) -> Result<Vec<String>, String> {
    if matches!(&json, Json::Text(text) if text == "*") {
        return Ok(vec!["*".to_owned()]);
    }
    let mut names = Vec::new();
    for (kind, values) in json.into_object("a Principal other than \"*\"")? {
        if kind != "AWS" && kind != "CanonicalUser" {
            return Err(format!("the principal type {kind:?} is not implemented: use AWS"));
        }
        for value in values.into_texts("Principal")? {
            names.push(parse_principal(&value)?.to_owned());
        }
    }
    if names.is_empty() { Err("Principal must not be empty".to_owned()) } else { Ok(names) }
}

fn parse_principal(text: &str) -> Result<&str, String> {
    let name = match text.strip_prefix(IAM_ARN).and_then(|rest| rest.split_once(':')) {
        // As in Ceph, where an account is a user.
        Some((account, "root")) => Some(account),
        Some((_, resource)) => resource.strip_prefix("user/"),
        None => Some(text),
    };
    // An account would stand for users that the statement does not name.
    let is_account = |name: &str| name.len() == 12 && name.bytes().all(|it| it.is_ascii_digit());
    let is_user = |name: &&str| {
        text == "*" || !(name.is_empty() || name.contains(['*', '?', ':']) || is_account(name))
    };
    name.filter(is_user).ok_or_else(|| {
        format!("the principal {text:?} must be * or one user, as in {}", user_arn("NAME"))
    })
}

fn parse_resources(json: Json) -> Result<Vec<Pattern>, String> {
    let parse = |text: String| {
        let arn = match text.strip_prefix(IAM_ARN).and_then(|rest| rest.split_once(':')) {
            Some((_, resource)) if resource == "*" || resource.starts_with("user/") => {
                format!("{IAM_ARN}{ACCOUNT}:{resource}")
            }
            None if text == "*" || (text.starts_with(S3_ARN) && text != S3_ARN) => text,
            _ => {
                return Err(format!(
                    "the resource {text:?} must be *, {S3_ARN}BUCKET, {S3_ARN}BUCKET/KEY or {}",
                    user_arn("NAME")
                ));
            }
        };
        Pattern::parse(&arn, Wildcards::Special)
    };
    json.into_texts("Resource")?.into_iter().map(parse).collect()
}

fn parse_conditions(json: Json) -> Result<Vec<Condition>, String> {
    let mut conditions = Vec::new();
    for (operator, keys) in json.into_object("Condition")? {
        let keys = keys.into_object(&operator)?;
        if keys.is_empty() {
            return Err(format!("the condition operator {operator:?} has no key"));
        }
        for (key, operands) in keys {
            conditions.push(Condition::parse(&operator, &key, &operands.into_texts(&key)?)?);
        }
    }
    Ok(conditions)
}
