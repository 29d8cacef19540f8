//! The rules that a new policy must meet beyond its grammar. They keep a mistake in a Deny
//! statement from going unnoticed.
//!
//! Stored policies are not checked against these rules, so the rules can become stricter.

use std::collections::BTreeSet;

use super::{
    action::{Action, Target},
    action_set::ActionSet,
    arn::{IAM_ARN, S3_ARN},
    document::Policy,
    foreign_actions::{self, MISLEADING},
    pattern::Pattern,
    statement::{Effect, Statement},
};
use crate::metadata::access::identity::Dialect;

/// The maximum number of distinct action patterns in a policy, because each is matched against
/// every known action when the policy is loaded.
const MAX_WILDCARD_ACTIONS: usize = 100;

/// Checks a new policy.
pub(crate) fn validate(policy: &Policy) -> Result<(), String> {
    let names = policy.statements.iter().flat_map(|statement| &statement.action_names.items);
    let wildcards = names.map(|(name, _)| name).filter(|name| name.contains(['*', '?']));
    if wildcards.collect::<BTreeSet<_>>().len() > MAX_WILDCARD_ACTIONS {
        return Err(format!(
            "it has more than {MAX_WILDCARD_ACTIONS} different actions with wildcards"
        ));
    }
    let mut checked = BTreeSet::new();
    for (statement, position) in policy.statements.iter().zip(1..) {
        let located = |cause| format!("statement {position}: {cause}");
        check_names(statement, &mut checked).map_err(located)?;
        // Check only AWS's dialect: MinIO accepts a Deny that has no effect, and such policies must
        // keep working.
        if statement.effect == Effect::Deny
            && !statement.action_names.is_negated
            && policy.dialect == Dialect::Aws
        {
            check_misleading_names(statement)
                .and_then(|()| check_resources(statement))
                .and_then(|()| check_condition_keys(statement))
                .map_err(located)?;
        }
    }
    Ok(())
}

fn check_names<'a>(
    statement: &'a Statement,
    checked: &mut BTreeSet<&'a str>,
) -> Result<(), String> {
    let is_on_bucket = statement.principals.is_some();
    for (name, actions) in &statement.action_names.items {
        if !checked.insert(name) || actions.iter().any(|action| action.is_s3() || !is_on_bucket) {
            continue;
        }
        if !foreign_actions::exists(name) {
            return Err(format!(
                "the action {name:?} is unknown, not implemented, or not for this kind of policy"
            ));
        }
    }
    Ok(())
}

fn check_misleading_names(statement: &Statement) -> Result<(), String> {
    let names = &statement.action_names.items;
    for (misleading, needed) in MISLEADING {
        if !statement.actions.contains(needed)
            && names.iter().any(|(name, _)| name.eq_ignore_ascii_case(misleading))
        {
            return Err(format!("denying {misleading} has no effect: that request needs {needed}"));
        }
    }
    Ok(())
}

fn check_resources(statement: &Statement) -> Result<(), String> {
    if statement.resources.is_negated {
        return Ok(());
    }
    let mut targets: Vec<Target> = Action::ALL.iter().map(|action| action.target()).collect();
    targets.dedup();
    targets.retain(|target| statement.resources.items.iter().any(|it| may_name(it, *target)));
    for (name, actions) in &statement.action_names.items {
        let actions = without_websites(*actions);
        if let Some(first) = actions.iter().next()
            && !actions.iter().any(|action| targets.contains(&action.target()))
        {
            let (kind, example) = match first.target() {
                Target::Service => ("all buckets", "*"),
                Target::Bucket => ("buckets", "arn:aws:s3:::BUCKET"),
                Target::Object => ("objects", "arn:aws:s3:::BUCKET/*"),
                Target::User => ("users", "arn:aws:iam::*:user/NAME"),
                Target::Group => ("groups", "arn:aws:iam::*:group/NAME"),
                Target::Role => ("roles", "arn:aws:iam::*:role/NAME"),
                Target::Policy => ("policies", "arn:aws:iam::*:policy/NAME"),
                Target::Provider => ("providers", "arn:aws:iam::*:oidc-provider/NAME"),
                Target::Cluster => ("the cluster", "*"),
            };
            return Err(format!(
                "denying {name} has no effect: it applies to {kind}, so it needs a resource such \
                 as {example}"
            ));
        }
    }
    Ok(())
}

/// Removes the website actions, whose Deny statements are exempt from validation. Earlier releases
/// accepted any such Deny, and declarations are validated at each start, so refusing one would stop
/// an upgraded server.
fn without_websites(actions: ActionSet) -> ActionSet {
    [Action::GetBucketWebsite, Action::PutBucketWebsite, Action::DeleteBucketWebsite]
        .into_iter()
        .fold(actions, ActionSet::without)
}

fn may_name(resource: &Pattern, target: Target) -> bool {
    let start = resource.literal_start();
    match target {
        _ if resource.is_everything() => true,
        Target::User | Target::Group | Target::Role | Target::Policy | Target::Provider => {
            start.starts_with(IAM_ARN)
        }
        Target::Cluster => false,
        _ if !start.starts_with(S3_ARN) => false,
        Target::Service => resource.matches_plain(&[S3_ARN, "*"].concat()),
        Target::Bucket => !resource.requires('/'),
        Target::Object => {
            !resource.is_fixed() || start.split_once('/').is_some_and(|(_, key)| !key.is_empty())
        }
    }
}

fn check_condition_keys(statement: &Statement) -> Result<(), String> {
    let actions: Vec<Action> = without_websites(statement.actions).iter().collect();
    for condition in statement.conditions.iter().filter(|condition| !condition.if_absent) {
        if !actions.is_empty() && !actions.iter().any(|action| condition.key.exists_for(*action)) {
            return Err(format!(
                "it would deny nothing: none of its actions has the condition key {}",
                condition.key_name
            ));
        }
    }
    Ok(())
}
