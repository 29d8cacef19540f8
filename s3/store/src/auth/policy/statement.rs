//! One statement of a policy: parsed from JSON, and matched against a request.

use std::collections::BTreeSet;

use super::{
    action::Action,
    action_set::{ActionSet, Expansions},
    arn::{S3_ARN, in_own_account, split_iam, split_principal, user_arn},
    condition::Condition,
    json::{Json, Members, refuse_remaining},
    key::Key,
    pattern::{Pattern, Wildcards},
    query::Query,
};
use crate::metadata::access::identity::{Dialect, IdentityKind};

/// A function that parses the value of `Principal` into sorted names, where `*` means everyone.
pub(super) type PrincipalParser = fn(Json) -> Result<Vec<String>, String>;

/// A statement's effect. Deny sorts first, because it takes precedence.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Effect {
    Deny,
    Allow,
}

#[derive(Debug)]
pub struct Statement {
    /// Identifies the statement in messages: its position, counted from 1, and its `Sid` if it has
    /// one.
    pub label: String,
    pub effect: Effect,
    /// The sorted names in `Principal` or `NotPrincipal`. `None` in an identity policy or a session
    /// policy.
    pub(super) principals: Option<NegatableList<String>>,
    /// The action names as the policy spells them, each with the actions that it matches.
    pub(super) action_names: NegatableList<(String, ActionSet)>,
    pub(super) actions: ActionSet,
    pub(super) resources: NegatableList<Pattern>,
    pub(super) conditions: Vec<Condition>,
    /// Whether the statement allows access to everyone, with no condition that limits the callers.
    pub is_public: bool,
    pub dialect: Dialect,
}

/// The items of an element such as `Resource`, or of its negation `NotResource`.
#[derive(Debug)]
pub(super) struct NegatableList<T> {
    pub(super) items: Vec<T>,
    pub(super) is_negated: bool,
}

impl<T> NegatableList<T> {
    fn parse(
        members: &mut Members,
        name: &str,
        parse: impl FnOnce(Json) -> Result<Vec<T>, String>,
    ) -> Result<Option<Self>, String> {
        match (members.remove(name), members.remove(&format!("Not{name}"))) {
            (Some(_), Some(_)) => Err(format!("{name} and Not{name} cannot be combined")),
            (Some(json), None) => Ok(Some(Self { items: parse(json)?, is_negated: false })),
            (None, Some(json)) => Ok(Some(Self { items: parse(json)?, is_negated: true })),
            (None, None) => Ok(None),
        }
    }
}

impl NegatableList<String> {
    /// Returns the name of the identity provider, if that is the only principal.
    pub(super) fn provider(&self) -> Option<&str> {
        match self.items.first().map(|name| split_principal(name)) {
            Some((IdentityKind::Provider, name)) if self.items.len() == 1 => Some(name),
            _ => None,
        }
    }
}

impl Statement {
    pub(super) fn parse(
        mut members: Members,
        position: usize,
        expansions: &mut Expansions,
        parse_principals: PrincipalParser,
    ) -> Result<Self, String> {
        let label = take_label(&mut members, position)?;
        let effect = match members.remove("Effect") {
            Some(Json::Text(text)) if text == "Allow" => Effect::Allow,
            Some(Json::Text(text)) if text == "Deny" => Effect::Deny,
            _ => return Err("Effect must be Allow or Deny".to_owned()),
        };
        let principals = NegatableList::parse(&mut members, "Principal", parse_principals)?;
        if effect == Effect::Allow && principals.as_ref().is_some_and(|it| it.is_negated) {
            return Err("NotPrincipal requires the effect Deny".to_owned());
        }
        let action_names =
            NegatableList::parse(&mut members, "Action", |json| parse_actions(json, expansions))?;
        let resources = NegatableList::parse(&mut members, "Resource", parse_resources)?;
        let issuer = principals.as_ref().and_then(NegatableList::provider);
        let conditions =
            members.remove("Condition").map(|json| parse_conditions(json, effect, issuer));
        let conditions = conditions.transpose()?.unwrap_or_default();
        refuse_remaining(&members)?;
        let action_names = action_names.ok_or("Action is required")?;
        let resources = resources.ok_or("Resource is required")?;
        let is_public = effect == Effect::Allow
            && principals.as_ref().is_some_and(|names| names.items.iter().any(|it| it == "*"))
            && !conditions.iter().any(Condition::limits_callers);
        let actions = covered_actions(effect, &action_names, &resources);
        Ok(Self {
            label,
            effect,
            principals,
            action_names,
            actions,
            resources,
            conditions,
            is_public,
            dialect: Dialect::Aws,
        })
    }

    /// Whether the resource pattern at index `resource` matches the query, and the conditions hold.
    /// The caller has already checked the action. For `NotResource`, the index is ignored and the
    /// whole list is tested.
    pub(super) fn applies_by(&self, resource: usize, query: &Query<'_>) -> bool {
        // On MinIO, a name without wildcards matches with or without the final slash.
        let trimmed = query.arn.strip_suffix('/').filter(|_| self.dialect == Dialect::Minio);
        let matches = |pattern: &Pattern| {
            pattern.matches(query.arn, query)
                || trimmed
                    .is_some_and(|arn| !pattern.has_wildcards() && pattern.matches(arn, query))
        };
        let has_resource = match &self.resources {
            NegatableList { items, is_negated: true } => !items.iter().any(matches),
            NegatableList { items, is_negated: false } => matches(&items[resource]),
        };
        has_resource && self.conditions_hold(query)
    }

    /// Whether this is a Deny that applies to a root key's service account under the account's own
    /// name. Otherwise such an account has the root key's `aws:username`.
    pub(super) fn denies_service_account(&self, resource: usize, query: &Query<'_>) -> bool {
        query.service_account.is_some()
            && (self.effect, self.dialect) == (Effect::Deny, Dialect::Aws)
            && self.applies_by(resource, &Query { user: query.service_account, ..*query })
    }

    /// The patterns of `s3:prefix` in the conditions, if the statement may allow the query's action on
    /// its resource.
    pub(super) fn prefix_patterns(
        &self,
        query: &Query<'_>,
    ) -> impl Iterator<Item = &Pattern> + use<'_> {
        let NegatableList { items, is_negated } = &self.resources;
        let may_allow = self.effect == Effect::Allow
            && self.actions.contains(query.action)
            && items.iter().any(|pattern| pattern.matches(query.arn, query)) != *is_negated;
        let conditions = if may_allow { &self.conditions[..] } else { &[] };
        conditions.iter().filter(|it| it.key == Key::PREFIX).flat_map(Condition::patterns)
    }

    /// The names in `Principal` or `NotPrincipal`.
    pub(super) fn principal_names(&self) -> impl Iterator<Item = &str> {
        self.principals.iter().flat_map(|names| &names.items).map(String::as_str)
    }

    /// Returns a canonical form of the statement, which is equal for statements that differ only in
    /// spelling or in their principals.
    pub(super) fn meaning(&self) -> String {
        let Self { effect, actions, resources, conditions, .. } = self;
        let patterns: BTreeSet<_> = resources.items.iter().map(|it| format!("{it:?}")).collect();
        format!("{effect:?} {actions:?} {} {patterns:?} {conditions:?}", resources.is_negated)
    }

    /// Whether all of the statement's conditions hold. MinIO gives some condition keys other
    /// values, through which a request could evade a condition. So a statement in MinIO's dialect
    /// allows only if both interpretations hold, and denies if either does.
    fn conditions_hold(&self, query: &Query<'_>) -> bool {
        if self.dialect == Dialect::Aws {
            return self.conditions.iter().all(|condition| condition.holds(query));
        }
        let there = self.conditions.iter().all(|condition| condition.holds_on_minio(query));
        let holds_here = |condition: &Condition| {
            if condition.key.describes_caller() {
                condition.holds_on_minio(query)
            } else {
                condition.holds(query)
            }
        };
        match self.effect {
            Effect::Allow => there && self.conditions.iter().all(holds_here),
            Effect::Deny => there || self.conditions.iter().all(holds_here),
        }
    }

    /// Whether the statement covers an action that no request needs here, such as `s3:headbucket`.
    pub(super) fn covers_foreign(&self, lowercase_name: &str) -> bool {
        let NegatableList { items, is_negated } = &self.action_names;
        let mut patterns =
            items.iter().map(|(name, _)| Pattern::wildcards(&name.to_ascii_lowercase()));
        patterns.any(|pattern| pattern.matches_plain(lowercase_name)) != *is_negated
    }

    /// Whether the statement's `Action` element names this action explicitly, without a wildcard.
    pub(super) fn spells_out(&self, action: Action) -> bool {
        let NegatableList { items, is_negated } = &self.action_names;
        !is_negated && items.iter().any(|(name, _)| name.eq_ignore_ascii_case(action.name()))
    }

    /// Whether the statement's principals include the caller. `is_successor` means that the caller
    /// has the name of a deleted principal that the policy refers to. Such a caller inherits that
    /// name's denials, but none of its grants or exemptions.
    pub(super) fn names_caller(&self, query: &Query<'_>, is_successor: bool) -> bool {
        let Some(NegatableList { items, is_negated }) = &self.principals else { return true };
        let is_named = |wanted: &str| {
            let compare = |name: &String| {
                query.work.spend_comparing(wanted.len());
                name.as_str().cmp(wanted)
            };
            items.binary_search_by(compare).is_ok()
        };
        let mut names = query.user.into_iter().chain(query.service_account);
        let is_caller = match (self.effect, is_negated) {
            (Effect::Deny, false) => names.any(is_named),
            (Effect::Deny, true) => !is_successor && query.user.is_some() && names.all(is_named),
            (Effect::Allow, _) => !is_successor && names.any(is_named),
        };
        (is_caller || is_named("*")) != *is_negated
    }
}

/// Returns the actions that a statement covers. A quota must bind even those who may do everything
/// in a bucket, so an Allow covers SetBucketQuota only if it names the `admin` service or has the
/// resource `*`.
fn covered_actions(
    effect: Effect,
    names: &NegatableList<(String, ActionSet)>,
    resources: &NegatableList<Pattern>,
) -> ActionSet {
    let named = names.items.iter().fold(ActionSet::default(), |all, (_, set)| all.union(*set));
    let covered = if names.is_negated { named.complement() } else { named };
    let is_admin = |name: &str| name.get(..6).is_some_and(|it| it.eq_ignore_ascii_case("admin:"));
    let names_admin = !names.is_negated && names.items.iter().any(|(name, _)| is_admin(name));
    let is_global = !resources.is_negated && resources.items.iter().any(Pattern::is_everything);
    let covered = if effect == Effect::Deny || names_admin || is_global {
        covered
    } else {
        covered.without(Action::SetBucketQuota)
    };
    // A wildcard allows managing the cluster only if the statement also lets its holder become an
    // administrator.
    let is_manage = |name: &str| name.eq_ignore_ascii_case(&Action::ManageCluster.to_string());
    let names_manage = !names.is_negated && names.items.iter().any(|(name, _)| is_manage(name));
    if effect == Effect::Deny || names_manage || covered.contains(Action::PutUserPolicy) {
        covered
    } else {
        covered.without(Action::ManageCluster)
    }
}

fn parse_actions(
    json: Json,
    expansions: &mut Expansions,
) -> Result<Vec<(String, ActionSet)>, String> {
    let expand = |name: String| {
        let actions = expansions.expand(&name);
        (name, actions)
    };
    Ok(json.into_texts("Action")?.into_iter().map(expand).collect())
}

/// Removes a statement's `Sid`, and returns how messages identify the statement.
pub(super) fn take_label(members: &mut Members, position: usize) -> Result<String, String> {
    Ok(match members.remove("Sid").map(|sid| sid.into_text("Sid")).transpose()? {
        Some(sid) if !sid.is_empty() => format!("{position} ({sid:?})"),
        _ => position.to_string(),
    })
}

/// Parses the `Principal` of a bucket policy into the sorted names of users and roles.
pub(super) fn parse_principals(json: Json) -> Result<Vec<String>, String> {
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
    names.sort_unstable();
    if names.is_empty() { Err("Principal must not be empty".to_owned()) } else { Ok(names) }
}

pub(super) fn parse_principal(text: &str) -> Result<&str, String> {
    let name = match split_iam(text) {
        // As in Ceph, an account's root means the user with the account's name.
        Some((account, "root")) => Some(account),
        Some((_, resource)) if resource.starts_with("role/") => Some(resource),
        Some((_, resource)) => resource.strip_prefix("user/"),
        None => Some(text),
    };
    // Refuse account ids, which would stand for users that the statement does not name.
    let is_user = |name: &&str| {
        text == "*" || !(name.is_empty() || name.contains(['*', '?', ':']) || is_account(name))
    };
    name.filter(is_user).ok_or_else(|| {
        format!(
            "the principal {text:?} must be *, one role or one user, as in {}",
            user_arn("NAME")
        )
    })
}

pub(super) fn is_account(name: &str) -> bool {
    name.len() == 12 && name.bytes().all(|it| it.is_ascii_digit())
}

fn parse_resources(json: Json) -> Result<Vec<Pattern>, String> {
    let parse = |text: String| {
        let arn = match in_own_account(&text) {
            Some(arn) => arn,
            None if text == "*" || (text.starts_with(S3_ARN) && text != S3_ARN) => text,
            _ => {
                return Err(format!(
                    "the resource {text:?} must be *, {S3_ARN}BUCKET, {S3_ARN}BUCKET/KEY or an identity such as {}",
                    user_arn("NAME")
                ));
            }
        };
        Pattern::parse(&arn, Wildcards::Special)
    };
    json.into_texts("Resource")?.into_iter().map(parse).collect()
}

fn parse_conditions(
    json: Json,
    effect: Effect,
    issuer: Option<&str>,
) -> Result<Vec<Condition>, String> {
    let mut conditions = Vec::new();
    for (operator, keys) in json.into_object("Condition")? {
        let keys = keys.into_object(&operator)?;
        if keys.is_empty() {
            return Err(format!("the condition operator {operator:?} has no key"));
        }
        for (key, operands) in keys {
            let operands = operands.into_texts(&key)?;
            conditions.push(Condition::parse(
                &operator,
                &key,
                &operands,
                effect == Effect::Allow,
                issuer,
            )?);
        }
    }
    Ok(conditions)
}
