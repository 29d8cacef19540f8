//! A model of MinIO: its identities, the actions that its handlers ask for, and how it reads a policy. Pure.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    actions,
    policies::{Effect, Policy, Statement, matches},
    probes::Probe,
    steps::{Name, Place},
};

#[derive(Clone, Debug)]
pub(super) struct Minio {
    pub(super) policies: BTreeMap<Name, Policy>,
    pub(super) users: BTreeMap<Name, Holder>,
    pub(super) groups: BTreeMap<Name, Holder>,
    pub(super) accounts: BTreeMap<Name, Account>,
}

/// A user or a group.
#[derive(Clone, Debug)]
pub(super) struct Holder {
    pub(super) is_enabled: bool,
    pub(super) policies: BTreeSet<Name>,
    pub(super) groups: BTreeSet<Name>,
}

#[derive(Clone, Debug)]
pub(super) struct Account {
    /// None for the root key.
    pub(super) parent: Option<Name>,
    pub(super) policy: Option<Policy>,
}

/// Any one of them suffices. None if MinIO has no handler.
pub(super) fn s3_actions(operation: &str) -> Option<Vec<String>> {
    let names = match operation {
        "GetBucketAcl"
        | "GetObjectAcl"
        | "GetBucketAccelerateConfiguration"
        | "GetBucketLogging"
        | "GetBucketRequestPayment"
        | "GetBucketWebsite" => "GetBucketPolicy",
        "PutBucketAcl" | "PutObjectAcl" => "PutBucketPolicy",
        "HeadBucket" => "HeadBucket ListBucket",
        "ListObjectVersions" => "ListBucketVersions ListBucket",
        "GetBucketNotificationConfiguration" => "GetBucketNotification",
        "GetBucketReplication" => "GetReplicationConfiguration",
        _ if operation.ends_with("Cors") => operation,
        _ if ["OwnershipControls", "PublicAccessBlock", "Quota", "Usage", "Website"]
            .iter()
            .any(|it| operation.ends_with(it)) =>
        {
            return None;
        }
        _ => return Some(actions::of_s3(operation)),
    };
    Some(names.split(' ').map(|name| format!("s3:{name}")).collect())
}

/// For the operations that MinIO lacks, the gateway asks its policies for the nearest action that they have.
pub(super) fn substitute(operation: &str) -> Vec<String> {
    let action = match operation {
        "GetBucketUsage" => "s3:ListBucket",
        "PutBucketQuota" | "DeleteBucketQuota" => "admin:SetBucketQuota",
        _ if operation.starts_with("Get") => "s3:GetBucketPolicy",
        _ => "s3:PutBucketPolicy",
    };
    vec![action.to_owned()]
}

/// Those of the handlers with the effect of an IAM operation. Only `admin:*` allows what none of them does.
pub(super) fn admin_actions(operation: &str) -> Vec<String> {
    let names = match operation {
        "ListUsers" | "GetUser" | "CreateUser" | "DeleteUser" | "ListGroups" | "GetGroup"
        | "GetPolicy" | "DeletePolicy" => operation,
        "ListGroupsForUser" | "ListAttachedUserPolicies" | "ListUserTags" => "GetUser ListUsers",
        "CreateGroup" | "DeleteGroup" | "AddUserToGroup" | "RemoveUserFromGroup" => {
            "AddUserToGroup"
        }
        "ListPolicies" => "ListUserPolicies",
        "ListEntitiesForPolicy" => "ListGroups ListUsers ListUserPolicies",
        "CreatePolicy" | "CreatePolicyVersion" => "CreatePolicy",
        "AttachUserPolicy" | "AttachGroupPolicy" | "DetachUserPolicy" | "DetachGroupPolicy"
        | "PutUserPolicy" | "PutGroupPolicy" | "DeleteUserPolicy" | "DeleteGroupPolicy" => {
            "UpdatePolicyAssociation AttachUserOrGroupPolicy"
        }
        "CreateAccessKey" => "CreateServiceAccount",
        "UpdateAccessKey" => "UpdateServiceAccount",
        "DeleteAccessKey" => "RemoveServiceAccount",
        "ListAccessKeys" => "ListServiceAccounts",
        _ => "*",
    };
    names.split(' ').map(|name| format!("admin:{name}")).collect()
}

pub(super) fn covers(statement: &Statement, action: &str, place: Option<Place>) -> bool {
    let names =
        |it: &Name| matches(it, action) || (*it, action) == ("s3:GetObjectVersion", "s3:GetObject");
    if !statement.actions.iter().any(names) {
        return false;
    }
    let path = match place {
        None => return true,
        Some(_) if action == "s3:ListAllMyBuckets" => "/".to_owned(),
        Some(place) if place.key.is_some() && !action.ends_with("BucketPolicy") => place.path(),
        Some(place) => format!("{}/", place.bucket),
    };
    matches(&statement.resource, &path) || statement.resource == path.trim_end_matches('/')
}

fn allow(policies: &[&Policy], action: &str, place: Option<Place>) -> bool {
    let statements = policies.iter().flat_map(|it| &it.statements);
    let effects: Vec<_> =
        statements.filter(|it| covers(it, action, place)).map(|it| it.effect).collect();
    effects.contains(&Effect::Allow) && !effects.contains(&Effect::Deny)
}

impl Minio {
    /// None if MinIO has nothing like this request.
    pub(super) fn answer(&self, key: Name, probe: Probe) -> Option<bool> {
        let any =
            |actions: Vec<String>, place| actions.iter().any(|it| self.allows(key, it, place));
        match probe {
            Probe::S3(operation, place) => actions::with_implied(operation)
                .into_iter()
                .try_fold(true, |so_far, it| Some(any(s3_actions(it)?, Some(place)) && so_far)),
            Probe::Iam(operation) if !probe.is_free() => Some(any(admin_actions(operation), None)),
            _ => None,
        }
    }

    fn allows(&self, key: Name, action: &str, place: Option<Place>) -> bool {
        if let Some(Account { parent, policy }) = self.accounts.get(key) {
            return parent.is_none_or(|user| self.allows(user, action, place))
                && policy.as_ref().is_none_or(|it| allow(&[it], action, place));
        }
        let policies: Vec<_> = self.policies_of(key).map(|name| &self.policies[name]).collect();
        self.holders(key).all(|it| it.is_enabled) && allow(&policies, action, place)
    }

    /// The managed policies that bear on a key.
    pub(super) fn policies_of(&self, key: Name) -> impl Iterator<Item = Name> {
        self.holders(key).flat_map(|it| it.policies.iter().copied())
    }

    /// None for a service account of the root key.
    pub(super) fn user_of(&self, key: Name) -> Option<Name> {
        self.accounts.get(key).map_or(Some(key), |it| it.parent)
    }

    fn holders(&self, key: Name) -> impl Iterator<Item = &Holder> {
        let user = self.user_of(key).map(|name| &self.users[name]);
        user.into_iter().flat_map(|it| &it.groups).map(|name| &self.groups[name]).chain(user)
    }
}
