//! The IAM operations that read or delete things that dulse does not have, such as passwords and
//! MFA devices.
//!
//! Tools call these operations before they delete a user. A result reveals at most whether a user
//! exists, so they require `iam:GetUser` or `iam:ListUsers` and have no actions of their own.

use std::iter;

use dulse_s3_gateway::api::{errors::S3Result, response::xml::Xml};
use dulse_s3_store::{
    auth::{authorize::Resource, policy::action::Action},
    error::{AccountFault, Error},
    metadata::access::identity::IdentityKind,
};

use self::Outcome::{ForAccount, ForUser, NoLoginProfile};
use super::{
    call::{Call, ParameterNames},
    elements::page,
};

pub(super) struct StubOperation {
    name: &'static str,
    parameters: ParameterNames,
    outcome: Outcome,
}

enum Outcome {
    /// The operation concerns one user, and returns an empty list with this element name.
    ForUser(&'static str),
    ForAccount(&'static str),
    NoLoginProfile,
}

const OF_USER: ParameterNames = &["Marker", "MaxItems", "UserName"];
const BY_PATH: ParameterNames = &["Marker", "MaxItems", "PathPrefix"];

const OPERATIONS: &[StubOperation] = &[
    absent("ListMFADevices", OF_USER, ForUser("MFADevices")),
    absent("ListSSHPublicKeys", OF_USER, ForUser("SSHPublicKeys")),
    absent("ListSigningCertificates", OF_USER, ForUser("Certificates")),
    absent(
        "ListServiceSpecificCredentials",
        &["AllUsers", "Marker", "MaxItems", "ServiceName", "UserName"],
        ForUser("ServiceSpecificCredentials"),
    ),
    absent("GetLoginProfile", &["UserName"], NoLoginProfile),
    absent("DeleteLoginProfile", &["UserName"], NoLoginProfile),
    absent("ListAccountAliases", &["Marker", "MaxItems"], ForAccount("AccountAliases")),
    absent("ListInstanceProfiles", BY_PATH, ForAccount("InstanceProfiles")),
    absent("ListSAMLProviders", &[], ForAccount("SAMLProviderList")),
    absent("ListServerCertificates", BY_PATH, ForAccount("ServerCertificateMetadataList")),
    absent(
        "ListVirtualMFADevices",
        &["AssignmentStatus", "Marker", "MaxItems"],
        ForAccount("VirtualMFADevices"),
    ),
];

const fn absent(name: &'static str, parameters: ParameterNames, outcome: Outcome) -> StubOperation {
    StubOperation { name, parameters, outcome }
}

/// The name and the accepted parameters of each operation in this file.
pub(super) fn operations() -> impl Iterator<Item = (&'static str, ParameterNames)> {
    OPERATIONS.iter().map(|operation| (operation.name, operation.parameters))
}

impl StubOperation {
    pub(super) fn named(name: &str) -> Option<&'static Self> {
        OPERATIONS.iter().find(|operation| operation.name == name)
    }

    /// Authorizes the operation, and returns the XML of its empty result.
    pub(super) async fn perform(&self, call: &Call<'_>) -> S3Result<Xml> {
        let named_user = call.optional("UserName");
        let (action, user) = match self.outcome {
            ForAccount(_) => (Action::ListUsers, "*"),
            _ => (Action::GetUser, named_user.unwrap_or(call.caller())),
        };
        call.require(action, Resource::user(user))?;
        if let Some(name) = named_user {
            call.entity(IdentityKind::User, name).await?;
        }
        match self.outcome {
            ForUser(list) | ForAccount(list) => page(call, list, iter::empty()),
            NoLoginProfile => {
                let message = format!("user {user} has no login profile: users have no passwords");
                Err(Error::Account(AccountFault::NotFound, message).into())
            }
        }
    }
}
