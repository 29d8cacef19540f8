//! The IAM operations that read or remove what cannot exist here, such as groups and MFA devices.
//!
//! Tools call them before they delete a user. A result reveals at most whether a user exists, so they need
//! `iam:GetUser` or `iam:ListUsers`, and have no actions of their own.

use std::iter;

use self::Outcome::{ForAccount, ForUser, NoLoginProfile};
use super::{
    call::{Call, Names},
    iam,
};
use crate::{
    api::{access::enforce, errors::S3Result, response::xml::Xml},
    auth::{authorize::Resource, policy::action::Action},
    error::{AccountFault, Error},
};

pub(super) struct Absent {
    name: &'static str,
    parameters: Names,
    outcome: Outcome,
}

enum Outcome {
    /// An empty list with this name.
    ForUser(&'static str),
    ForAccount(&'static str),
    NoLoginProfile,
}

const OF_USER: Names = &["Marker", "MaxItems", "UserName"];
const BY_PATH: Names = &["Marker", "MaxItems", "PathPrefix"];

const OPERATIONS: &[Absent] = &[
    absent("ListGroupsForUser", OF_USER, ForUser("Groups")),
    absent("ListMFADevices", OF_USER, ForUser("MFADevices")),
    absent("ListSSHPublicKeys", OF_USER, ForUser("SSHPublicKeys")),
    absent("ListSigningCertificates", OF_USER, ForUser("Certificates")),
    absent("ListUserTags", OF_USER, ForUser("Tags")),
    absent(
        "ListAttachedUserPolicies",
        &["Marker", "MaxItems", "PathPrefix", "UserName"],
        ForUser("AttachedPolicies"),
    ),
    absent(
        "ListServiceSpecificCredentials",
        &["AllUsers", "Marker", "MaxItems", "ServiceName", "UserName"],
        ForUser("ServiceSpecificCredentials"),
    ),
    absent("GetLoginProfile", &["UserName"], NoLoginProfile),
    absent("DeleteLoginProfile", &["UserName"], NoLoginProfile),
    absent("ListAccountAliases", &["Marker", "MaxItems"], ForAccount("AccountAliases")),
    absent("ListGroups", BY_PATH, ForAccount("Groups")),
    absent("ListInstanceProfiles", BY_PATH, ForAccount("InstanceProfiles")),
    absent("ListOpenIDConnectProviders", &[], ForAccount("OpenIDConnectProviderList")),
    absent("ListRoles", BY_PATH, ForAccount("Roles")),
    absent("ListSAMLProviders", &[], ForAccount("SAMLProviderList")),
    absent("ListServerCertificates", BY_PATH, ForAccount("ServerCertificateMetadataList")),
    absent(
        "ListPolicies",
        &["Marker", "MaxItems", "OnlyAttached", "PathPrefix", "PolicyUsageFilter", "Scope"],
        ForAccount("Policies"),
    ),
    absent(
        "ListVirtualMFADevices",
        &["AssignmentStatus", "Marker", "MaxItems"],
        ForAccount("VirtualMFADevices"),
    ),
];

const fn absent(name: &'static str, parameters: Names, outcome: Outcome) -> Absent {
    Absent { name, parameters, outcome }
}

/// Each operation, and its parameters.
pub(super) fn operations() -> impl Iterator<Item = (&'static str, Names)> {
    OPERATIONS.iter().map(|operation| (operation.name, operation.parameters))
}

impl Absent {
    pub(super) fn named(name: &str) -> Option<&'static Self> {
        OPERATIONS.iter().find(|operation| operation.name == name)
    }

    /// Returns the result's XML.
    pub(super) async fn perform(&self, call: &Call<'_>) -> S3Result<Xml> {
        let named_user = call.optional("UserName");
        let (action, user) = match self.outcome {
            ForAccount(_) => (Action::ListUsers, "*"),
            _ => (Action::GetUser, named_user.unwrap_or(call.caller())),
        };
        let resource = Resource::user(user);
        enforce(call.decide(action, resource), &call.principal, action, resource)?;
        if let Some(name) = named_user {
            iam::find(call, name).await?;
        }
        match self.outcome {
            ForUser(list) | ForAccount(list) => iam::page(call, list, iter::empty()),
            NoLoginProfile => {
                let message = format!("user {user} has no login profile: users have no passwords");
                Err(Error::Account(AccountFault::NotFound, message).into())
            }
        }
    }
}
