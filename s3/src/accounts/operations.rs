//! The operations of the query APIs, each with the parameters that it honours.

use super::{absent, call::ParameterNames};

pub(super) const PROVIDER: &str = "OpenIDConnectProviderArn";
/// The parameters that are lists, which clients send as `NAME.member.1` and so on.
const LISTS: ParameterNames = &["ClientIDList", "TagKeys", "Tags", "ThumbprintList"];

/// The operations that need no signature, with their parameters. `ListSignInProviders` is a dulse
/// extension.
pub(super) const UNSIGNED: &[(&str, ParameterNames)] = &[
    (
        "AssumeRoleWithWebIdentity",
        &["DurationSeconds", "Policy", "RoleArn", "RoleSessionName", "WebIdentityToken"],
    ),
    ("ListSignInProviders", &[]),
];

pub(crate) const OPERATIONS: &[(&str, ParameterNames)] = &[
    ("AssumeRole", &["DurationSeconds", "Policy", "RoleArn", "RoleSessionName"]),
    ("GetCallerIdentity", &[]),
    ("ListUsers", &["Marker", "MaxItems", "PathPrefix"]),
    ("CreateUser", &["Path", "Tags", "UserName"]),
    ("GetUser", &["UserName"]),
    ("DeleteUser", &["Force", "UserName"]),
    ("ListAccessKeys", &["Marker", "MaxItems", "UserName"]),
    ("CreateAccessKey", &["DurationSeconds", "UserName"]),
    ("UpdateAccessKey", &["AccessKeyId", "Status", "UserName"]),
    ("DeleteAccessKey", &["AccessKeyId", "UserName"]),
    ("ListGroupsForUser", &["Marker", "MaxItems", "UserName"]),
    ("ListGroups", &["Marker", "MaxItems", "PathPrefix"]),
    ("CreateGroup", &["GroupName", "Path"]),
    ("GetGroup", &["GroupName", "Marker", "MaxItems"]),
    ("DeleteGroup", &["Force", "GroupName"]),
    ("AddUserToGroup", &["GroupName", "UserName"]),
    ("RemoveUserFromGroup", &["GroupName", "UserName"]),
    ("ListRoles", &["Marker", "MaxItems", "PathPrefix"]),
    (
        "CreateRole",
        &[
            "AssumeRolePolicyDocument",
            "Description",
            "MaxSessionDuration",
            "Path",
            "RoleName",
            "Tags",
        ],
    ),
    ("GetRole", &["RoleName"]),
    ("DeleteRole", &["Force", "RoleName"]),
    ("UpdateRole", &["Description", "MaxSessionDuration", "RoleName"]),
    ("UpdateRoleDescription", &["Description", "RoleName"]),
    ("UpdateAssumeRolePolicy", &["PolicyDocument", "RoleName"]),
    ("ListInstanceProfilesForRole", &["Marker", "MaxItems", "RoleName"]),
    ("ListUserPolicies", &["Marker", "MaxItems", "UserName"]),
    ("PutUserPolicy", &["PolicyDocument", "PolicyName", "UserName"]),
    ("GetUserPolicy", &["PolicyName", "UserName"]),
    ("DeleteUserPolicy", &["PolicyName", "UserName"]),
    ("ListAttachedUserPolicies", &["Marker", "MaxItems", "PathPrefix", "UserName"]),
    ("AttachUserPolicy", &["PolicyArn", "UserName"]),
    ("DetachUserPolicy", &["PolicyArn", "UserName"]),
    ("ListGroupPolicies", &["Marker", "MaxItems", "GroupName"]),
    ("PutGroupPolicy", &["PolicyDocument", "PolicyName", "GroupName"]),
    ("GetGroupPolicy", &["PolicyName", "GroupName"]),
    ("DeleteGroupPolicy", &["PolicyName", "GroupName"]),
    ("ListAttachedGroupPolicies", &["Marker", "MaxItems", "PathPrefix", "GroupName"]),
    ("AttachGroupPolicy", &["PolicyArn", "GroupName"]),
    ("DetachGroupPolicy", &["PolicyArn", "GroupName"]),
    ("ListRolePolicies", &["Marker", "MaxItems", "RoleName"]),
    ("PutRolePolicy", &["PolicyDocument", "PolicyName", "RoleName"]),
    ("GetRolePolicy", &["PolicyName", "RoleName"]),
    ("DeleteRolePolicy", &["PolicyName", "RoleName"]),
    ("ListAttachedRolePolicies", &["Marker", "MaxItems", "PathPrefix", "RoleName"]),
    ("AttachRolePolicy", &["PolicyArn", "RoleName"]),
    ("DetachRolePolicy", &["PolicyArn", "RoleName"]),
    (
        "ListPolicies",
        &["Marker", "MaxItems", "OnlyAttached", "PathPrefix", "PolicyUsageFilter", "Scope"],
    ),
    ("CreatePolicy", &["Description", "Path", "PolicyDocument", "PolicyName", "Tags"]),
    ("GetPolicy", &["PolicyArn"]),
    ("DeletePolicy", &["PolicyArn"]),
    ("ListPolicyVersions", &["Marker", "MaxItems", "PolicyArn"]),
    ("CreatePolicyVersion", &["PolicyArn", "PolicyDocument", "SetAsDefault"]),
    ("GetPolicyVersion", &["PolicyArn", "VersionId"]),
    (
        "ListEntitiesForPolicy",
        &["EntityFilter", "Marker", "MaxItems", "PathPrefix", "PolicyArn", "PolicyUsageFilter"],
    ),
    ("ListOpenIDConnectProviders", &[]),
    ("CreateOpenIDConnectProvider", &["ClientIDList", "Tags", "ThumbprintList", "Url"]),
    ("GetOpenIDConnectProvider", &[PROVIDER]),
    ("DeleteOpenIDConnectProvider", &[PROVIDER]),
    ("AddClientIDToOpenIDConnectProvider", &["ClientID", PROVIDER]),
    ("RemoveClientIDFromOpenIDConnectProvider", &["ClientID", PROVIDER]),
    ("UpdateOpenIDConnectProviderThumbprint", &[PROVIDER, "ThumbprintList"]),
    ("ListUserTags", &["Marker", "MaxItems", "UserName"]),
    ("TagUser", &["Tags", "UserName"]),
    ("UntagUser", &["TagKeys", "UserName"]),
    ("ListRoleTags", &["Marker", "MaxItems", "RoleName"]),
    ("TagRole", &["Tags", "RoleName"]),
    ("UntagRole", &["TagKeys", "RoleName"]),
    ("ListPolicyTags", &["Marker", "MaxItems", "PolicyArn"]),
    ("TagPolicy", &["Tags", "PolicyArn"]),
    ("UntagPolicy", &["TagKeys", "PolicyArn"]),
    ("ListOpenIDConnectProviderTags", &["Marker", "MaxItems", PROVIDER]),
    ("TagOpenIDConnectProvider", &["Tags", PROVIDER]),
    ("UntagOpenIDConnectProvider", &["TagKeys", PROVIDER]),
];

pub(super) fn find(name: &str) -> Option<(&'static str, ParameterNames)> {
    let mut all = OPERATIONS.iter().chain(UNSIGNED).copied().chain(absent::operations());
    all.find(|(known, _)| *known == name)
}

pub(super) fn is_known(parameter: &str, known: ParameterNames) -> bool {
    let list =
        parameter.split_once(".member.").map(|(list, _)| list).filter(|list| LISTS.contains(list));
    known.contains(&list.unwrap_or(parameter))
}
