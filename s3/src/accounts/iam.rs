//! Authorizes an IAM operation, and dispatches it by the kind of identity that it acts on. Each
//! handler returns the XML of its result.

use dulse_s3_gateway::api::{errors::S3Result, response::xml::Xml};
use dulse_s3_store::{
    auth::{self, authorize::Resource, decision::Decision, policy::action::Action},
    metadata::access::identity::IdentityKind::{self, Group, Policy, Provider, Role, User},
};

use super::{
    call::{Call, invalid, unhandled},
    entities, managed_policies,
    operations::PROVIDER,
    providers, roles, tags, users,
};

pub(super) const NAMESPACE: &str = "https://iam.amazonaws.com/doc/2010-05-08/";

pub(super) async fn perform(call: &Call<'_>, action: Action) -> S3Result<Xml> {
    let kind = action.target().identity().ok_or_else(|| unhandled(action))?;
    let name = subject(call, action, kind)?;
    authorize(call, action, Resource::identity(kind, name))?;
    let has_path = |name: &&&str| call.optional(name).is_some_and(|path| path != "/");
    if let Some(name) = ["Path", "PathPrefix"].iter().find(has_path) {
        return Err(invalid(format!("{name} must be /: there are no paths")));
    }
    let result = match kind {
        _ if action.name().contains("Tag") || action.name().contains("Untag") => {
            tags::perform(call, action, kind, name).await
        }
        User => users::perform(call, action, name).await,
        Group => entities::perform_on_group(call, action, name).await,
        Role => roles::perform(call, action, name).await,
        Policy => managed_policies::perform(call, action, name).await,
        Provider => providers::perform(call, action, name).await,
    };
    if action.changes_identities() {
        call.gateway.identities.forget(call.store());
    }
    result
}

/// The name of the identity that the operation acts on, or `*` for a listing of identities.
fn subject<'a>(call: &'a Call<'_>, action: Action, kind: IdentityKind) -> S3Result<&'a str> {
    use Action::{CreateAccessKey, DeleteAccessKey, GetUser, ListAccessKeys, UpdateAccessKey};
    match (action, kind) {
        _ if action.lists_identities() => Ok("*"),
        (GetUser | ListAccessKeys | CreateAccessKey | UpdateAccessKey | DeleteAccessKey, _) => {
            Ok(call.optional("UserName").unwrap_or(call.caller()))
        }
        (Action::CreatePolicy, _) => call.required("PolicyName"),
        (Action::CreateOpenIDConnectProvider, _) => {
            Ok(auth::providers::name_of(call.required("Url")?)?)
        }
        (_, User) => call.required("UserName"),
        (_, Group) => call.required("GroupName"),
        (_, Role) => call.required("RoleName"),
        (_, Policy) => call.named_by("PolicyArn", kind),
        (_, Provider) => call.named_by(PROVIDER, kind),
    }
}

/// Requires permission for `action`. `iam:GetUser` also allows listing a user's groups, tags and
/// attached policies, which `mc admin user info` shows too.
fn authorize(call: &Call<'_>, action: Action, resource: Resource<'_>) -> S3Result<()> {
    let describes_user = matches!(
        action,
        Action::ListGroupsForUser | Action::ListUserTags | Action::ListAttachedUserPolicies
    );
    match call.decide(action, resource) {
        Decision::NotAllowed | Decision::OutsideSession
            if describes_user && call.decide(Action::GetUser, resource).is_allowed() =>
        {
            Ok(())
        }
        _ => call.require(action, resource),
    }
}
