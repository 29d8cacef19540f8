//! Rewrites a statement in MinIO's dialect into AWS's grammar, replacing MinIO's administrative
//! actions with IAM's.
//!
//! Where no exact translation exists, the result allows less or denies more.

use serde_json::Value;

use super::{
    action::Action::{self, *},
    json::{Json, Members},
    pattern::Pattern,
};

/// MinIO's administrative actions, in lowercase, and the actions that they correspond to here.
const ADMINISTRATION: [(&str, &[Action]); 18] = [
    ("admin:serverinfo", &[ServerInfo]),
    ("admin:setbucketquota", &[SetBucketQuota]),
    ("admin:listusers", &[ListUsers]),
    ("admin:getuser", &[GetUser, ListAttachedUserPolicies, ListGroupsForUser, ListUserTags]),
    ("admin:createuser", &[CreateUser]),
    ("admin:deleteuser", &[DeleteUser]),
    // MinIO also checks these two actions to disable a user or group.
    ("admin:enableuser", &[UpdateUser]),
    ("admin:enablegroup", &[UpdateGroup]),
    ("admin:listgroups", &[ListGroups]),
    ("admin:getgroup", &[GetGroup]),
    // MinIO also checks the first of these two actions to remove a member.
    ("admin:addusertogroup", &[AddUserToGroup, CreateGroup, RemoveUserFromGroup, DeleteGroup]),
    (ONLY_RESTRICTS, &[RemoveUserFromGroup, DeleteGroup]),
    ("admin:listuserpolicies", &[ListPolicies, ListEntitiesForPolicy]),
    ("admin:getpolicy", &[GetPolicy]),
    ("admin:createpolicy", &[CreatePolicy, CreatePolicyVersion]),
    ("admin:deletepolicy", &[DeletePolicy]),
    ("admin:updatepolicyassociation", ASSOCIATION),
    ("admin:attachuserorgrouppolicy", ASSOCIATION),
];
/// An action that MinIO never checks, so that allowing it grants nothing. Denying it has an effect
/// here.
const ONLY_RESTRICTS: &str = "admin:removeuserfromgroup";
const ASSOCIATION: &[Action] =
    &[AttachUserPolicy, DetachUserPolicy, AttachGroupPolicy, DetachGroupPolicy];
const ALL_ADMINISTRATION: [&str; 2] = ["admin:*", "iam:*"];

/// Rewrites a statement from MinIO's dialect into AWS's grammar. Returns `None` if the statement
/// has no effect here.
pub(super) fn translate(mut members: Members) -> Result<Option<Members>, String> {
    let is_bucket_policy = members.contains_key("Principal");
    let is_deny = matches!(members.get("Effect"), Some(Json::Text(effect)) if effect == "Deny");
    let mut needs_resource = true;
    for (element, restricts) in [("Action", is_deny), ("NotAction", !is_deny)] {
        let Some(names) = members.remove(element) else { continue };
        let names = names.into_texts(element)?;
        let is_global =
            |name: &String| ["admin:", "kms:", "sts:"].iter().any(|it| name.starts_with(it));
        needs_resource &= element == "NotAction" || !names.iter().all(is_global);
        let mut names: Vec<_> = names.iter().flat_map(|it| actions_for(it, restricts)).collect();
        // On MinIO, GetObjectVersion includes GetObject, except in the bucket policies of early
        // releases. A bucket policy therefore gets the stricter of the two meanings.
        let names_versions = names.iter().any(|it| it.eq_ignore_ascii_case("s3:GetObjectVersion"));
        if names_versions && (restricts || !is_bucket_policy) {
            names.push(GetObject.to_string());
        }
        match (names.is_empty(), element) {
            (true, "Action") => return Ok(None),
            (true, _) => members.insert("Action".to_owned(), Json::Text("*".to_owned())),
            (false, _) => members.insert(element.to_owned(), list(names)),
        };
    }
    if !needs_resource {
        members.remove("NotResource");
        members.insert("Resource".to_owned(), Json::Text("*".to_owned()));
    }
    Ok(Some(members))
}

/// Removes the principals from a policy for a user or an access key, as MinIO does: each statement
/// applies to the policy's holder. Returns whether there were any.
pub fn remove_principals(policy: &mut Value) -> bool {
    let statements = match policy.get_mut("Statement") {
        Some(Value::Array(statements)) => statements.as_mut_slice(),
        Some(statement) => std::slice::from_mut(statement),
        None => &mut [],
    };
    let statements = statements.iter_mut().filter_map(Value::as_object_mut);
    let removed = statements.flat_map(|it| [it.remove("Principal"), it.remove("NotPrincipal")]);
    removed.flatten().count() > 0
}

fn list(texts: Vec<String>) -> Json {
    Json::List(texts.into_iter().map(Json::Text).collect())
}

/// Translates one MinIO action name into the names of the actions here. `restricts` says whether
/// naming the action takes a permission away, as in a Deny.
fn actions_for(name: &str, restricts: bool) -> Vec<String> {
    let lower = name.to_ascii_lowercase();
    if lower.starts_with("kms:") {
        return Vec::new();
    }
    if lower.starts_with("admin:") {
        let is_known = ADMINISTRATION.iter().any(|(known, _)| *known == lower);
        if lower == ALL_ADMINISTRATION[0] || (restricts && !is_known) {
            return ALL_ADMINISTRATION.map(str::to_owned).into();
        }
        let pattern = Pattern::wildcards(&lower);
        let matching = ADMINISTRATION.iter().filter(|(known, _)| {
            pattern.matches_plain(known) && (restricts || *known != ONLY_RESTRICTS)
        });
        let mut actions: Vec<Action> =
            matching.flat_map(|(_, actions)| *actions).copied().collect();
        if restricts && actions.iter().any(|action| action.changes_identities()) {
            actions.extend(other_ways_to_grant());
        }
        return actions.iter().map(ToString::to_string).collect();
    }
    vec![name.to_owned()]
}

/// Returns the identity changes that MinIO's policy language cannot name, such as those to inline
/// policies and roles. They could be used to get around any restriction on administration.
fn other_ways_to_grant() -> impl Iterator<Item = Action> {
    Action::ALL.iter().copied().filter(|action| {
        action.changes_identities()
            && !matches!(action, CreateAccessKey | UpdateAccessKey | DeleteAccessKey)
            && !ADMINISTRATION.iter().any(|(_, named)| named.contains(action))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_action_that_minio_asks_for_allows_removing_a_member() {
        let covers = |name, restricts| {
            actions_for(name, restricts).contains(&RemoveUserFromGroup.to_string())
        };
        assert!(covers("admin:AddUserToGroup", false) && covers("admin:RemoveUserFromGroup", true));
        assert!(!covers("admin:RemoveUserFromGroup", false));
    }
}
