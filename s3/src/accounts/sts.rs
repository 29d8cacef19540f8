//! The STS operations, which issue temporary credentials.
//!
//! As in MinIO, AssumeRole needs no role: if `RoleArn` names none, the session has its caller's
//! permissions.

use std::sync::Arc;

use dulse_s3_gateway::api::{
    errors::{S3Error, S3Result},
    request::origin::format_time,
    response::{access_log::Entry, xml::Xml},
};
use dulse_s3_store::{
    auth::{
        admission,
        assumption::{RequestedRole, find_role, refusal_of_token, trust_in_key},
        authorize::{Resource, authorize},
        decision::Decision,
        managed_policies,
        oidc::web_identity::WebIdentity,
        policy::{
            action::Action,
            arn::{ACCOUNT, iam_arn, split_principal, user_arn},
            trust::Trust,
        },
        policy_claim::{self, PolicySelection, SelectedPolicies},
        principals::{Credential, Principal},
        registry::check_name,
        role_sessions::RoleClaims,
        roles::{self, settings_of},
        sessions::{self, ParentId},
    },
    error::Result,
    metadata::access::{
        identity::{
            Entity,
            IdentityKind::{self, Role},
        },
        session_salt,
    },
};

use super::call::{Call, invalid};

const DEFAULT_DURATION_SECS: u64 = 3_600;
/// The maximum duration of a session without a role. It equals the maximum lifetime of a presigned
/// URL.
const MAX_DURATION_SECS: u64 = 7 * 86_400;
const DEFAULT_SESSION_NAME: &str = "session";

pub(super) async fn assume_role(call: &Call<'_>) -> S3Result<Xml> {
    let Some(parent) = call.principal.credential().filter(|it| it.session.is_none()) else {
        return Err(S3Error::denied("temporary credentials cannot ask for further ones"));
    };
    let (name, role) = match find_role(call.store(), call.optional("RoleArn").unwrap_or_default())
        .await?
    {
        RequestedRole::Role(name, role) => (name, role),
        RequestedRole::Placeholder => return assume_own_permissions(call, parent).await,
        RequestedRole::Doubtful(_) if call.optional("Policy").is_some_and(|it| !it.is_empty()) => {
            return assume_own_permissions(call, parent).await;
        }
        RequestedRole::Doubtful(cause) | RequestedRole::Missing(cause) => {
            return Err(S3Error::denied(cause));
        }
    };
    let resource = Resource::identity(Role, &name);
    match trust_in_key(&name, &role, &call.principal, call)? {
        Trust::Named => call.require_unless_unmentioned(Action::AssumeRole, resource)?,
        Trust::Account => call.require(Action::AssumeRole, resource)?,
        Trust::Refused(_) => {
            let caller = &call.principal;
            return Err(S3Error::denied(format!(
                "the trust policy of role {name} does not admit {caller}"
            )));
        }
    }
    let mut claims = claims(call, &name, &role).await?;
    claims.expires_ms = claims.expires_ms.min(parent.expires_ms.unwrap_or(u64::MAX));
    claims.parent = Some(parent.access_key.clone());
    claims.parent_id = Some(ParentId::of(parent));
    let (session, token) = claims.issue(call.store(), Some(parent)).await?;
    Ok(result(&session, &token))
}

/// Issues a session with the caller's own permissions. Such a session grants nothing new, so every
/// key may request one unless a policy denies it.
async fn assume_own_permissions(call: &Call<'_>, parent: &Credential) -> S3Result<Xml> {
    call.require_unless_unmentioned(Action::AssumeRole, Resource::user(call.caller()))?;
    let expires_ms = expires_ms(call, MAX_DURATION_SECS)?;
    let policy = call.optional("Policy");
    let salt = session_salt::ensure(call.store()).await?;
    let parent_id = Some(ParentId::of(parent));
    let (session, token) =
        sessions::issue(parent, parent_id, &salt, expires_ms, policy, call.store().random())?;
    admit_policy(call).await?;
    Ok(result(&session, &token))
}

pub(super) async fn assume_role_with_web_identity(
    call: &Call<'_>,
    entry: &mut Entry,
) -> S3Result<Xml> {
    let store = call.store();
    let identity =
        WebIdentity::verify(store, &call.gateway.provider_keys, call.required("WebIdentityToken")?)
            .await?;
    let session_claims = identity.session_claims()?;
    let WebIdentity { provider_name, provider, token } = &identity;
    entry.subject = Some(token.subject.clone());
    let (asked, name, role) = role_for(call, &identity).await?;
    if let Some(cause) = refusal_of_token(&name, &role, &identity, call)? {
        return Err(refusal(asked, &identity, &cause));
    }
    for notice in roles::notices(&role) {
        tracing::warn!("S3: role {name}: {notice}");
    }
    let mut claims = RoleClaims {
        provider: Some((provider_name.clone(), provider.id)),
        groups: identity.groups(store, &role).await?,
        claims: session_claims,
        ..claims(call, &name, &role).await?
    };
    let groups = identity.describe_groups(&role, &claims.groups);
    let mut policies = String::new();
    if let Some(claim) = policy_claim::for_role(provider, &role) {
        let selected = policy_claim::select(store, &claim.name, &token.policies).await?;
        if let Some(cause) = untestable_claim(call, &identity, &selected).await? {
            return Err(refusal(asked, &identity, &cause));
        }
        policies = format!("; it has the policies {:?}", selected.keys());
        claims.selection = Some(PolicySelection {
            claim: claim.name.clone(),
            audience: token.audience.clone(),
            policies: selected,
        });
        if call.optional("DurationSeconds").is_none() {
            claims.expires_ms = claims.expires_ms.min(expiry_ms(&identity));
        }
    }
    let has_selection = claims.selection.is_some();
    let (session, session_token) = claims.issue(store, None).await?;
    let session = Arc::new(session);
    if has_selection && is_denied(call, &name, &session) {
        return Err(refusal(asked, &identity, "one of its policies denies that"));
    }
    tracing::info!(
        "S3: the subject {:?} of {} has assumed the role {name}, with access key {}{groups}{policies}",
        token.subject,
        provider.url,
        session.access_key
    );
    (entry.principal, entry.user) =
        (Some(session.access_key.clone()), Some(session.user.name.clone()));
    let mut xml = result(&session, &session_token);
    xml.text("SubjectFromWebIdentityToken", &token.subject)
        .text("Audience", &token.audience)
        .text("Provider", &iam_arn(IdentityKind::Provider, provider_name));
    Ok(xml)
}

/// Finds the role for a web identity, and returns the requested name, the role's stored name and
/// the role. AWS's SDKs always send a `RoleArn`, so a placeholder there selects the role of the
/// provider's policy claim, if it has one.
async fn role_for<'a>(
    call: &'a Call<'_>,
    identity: &'a WebIdentity,
) -> S3Result<(&'a str, String, Box<Entity>)> {
    let mut requested =
        find_role(call.store(), call.optional("RoleArn").unwrap_or_default()).await?;
    let asked = match (&requested, &identity.provider.policy_claim) {
        (RequestedRole::Placeholder | RequestedRole::Doubtful(_), Some(claim)) => {
            requested = find_role(call.store(), &iam_arn(Role, &claim.role)).await?;
            &claim.role
        }
        _ => call.named_by("RoleArn", Role)?,
    };
    match requested {
        RequestedRole::Role(name, role) => Ok((asked, name, role)),
        _ => Err(refusal(asked, identity, "it does not exist")),
    }
}

/// Returns a reason to refuse the sign-in if a selected policy tests a claim that the session does
/// not keep, such as an unverified email address. MinIO would test that claim, so a Deny could
/// otherwise stop applying.
async fn untestable_claim(
    call: &Call<'_>,
    identity: &WebIdentity,
    selected: &SelectedPolicies,
) -> S3Result<Option<String>> {
    for claim in identity.withheld_claims()? {
        for name in selected.keys() {
            let policy = managed_policies::require(call.store(), name).await?;
            if policy.document.to_ascii_lowercase().contains(&format!("jwt:{claim}")) {
                return Ok(Some(format!(
                    "the policy {name} tests its {claim}, which is unverified or has a slash"
                )));
            }
        }
    }
    Ok(None)
}

/// When the identity token expires, in milliseconds since 1970.
fn expiry_ms(identity: &WebIdentity) -> u64 {
    let secs = identity.token.values("exp").find_map(|text| text.parse::<f64>().ok());
    (secs.unwrap_or_default() as u64).saturating_mul(1_000)
}

/// Whether the session's own policies deny the sign-in. On MinIO, the policies that a token names
/// can do that.
fn is_denied(call: &Call<'_>, role: &str, session: &Arc<Credential>) -> bool {
    let principal = Principal::Signed(session.clone());
    let resource = Resource::identity(Role, role);
    let decision = authorize(&principal, Action::AssumeRoleWithWebIdentity, resource, call);
    matches!(decision, Decision::Denied(..) | Decision::Aborted(_))
}

/// Logs why a role cannot be assumed, and returns an AccessDenied without that cause, so that a
/// token's holder learns nothing about the roles.
fn refusal(name: &str, identity: &WebIdentity, cause: &str) -> S3Error {
    let WebIdentity { provider, token, .. } = identity;
    let caller = format!("the subject {:?} of {}", token.subject, provider.url);
    tracing::info!("S3: {caller} cannot assume the role {name:?}: {cause}");
    S3Error::denied(format!(
        "the role {name:?} does not exist, or its trust policy does not admit {caller}. \
         The gateway's log has the cause"
    ))
}

/// Builds the claims of a role session from the request's session name, duration and policy.
async fn claims(call: &Call<'_>, name: &str, role: &Entity) -> S3Result<RoleClaims> {
    let session_name = call.optional("RoleSessionName").unwrap_or(DEFAULT_SESSION_NAME);
    check_name(Role, session_name).map_err(|_| {
        invalid(
            "RoleSessionName must have 1 to 64 letters, digits and characters of +=,.@_-"
                .to_owned(),
        )
    })?;
    admit_policy(call).await?;
    Ok(RoleClaims {
        role: name.to_owned(),
        role_id: role.id,
        session_name: session_name.to_owned(),
        issued_ms: call.origin.now_secs * 1_000,
        expires_ms: expires_ms(call, settings_of(name, role)?.max_session_secs)?,
        policy: call.optional("Policy").map(str::to_owned),
        ..RoleClaims::default()
    })
}

async fn admit_policy(call: &Call<'_>) -> Result<()> {
    match call.optional("Policy") {
        Some(text) => admission::for_identity(text).map(drop),
        None => Ok(()),
    }
}

fn expires_ms(call: &Call<'_>, max_secs: u64) -> S3Result<u64> {
    let secs = call.number("DurationSeconds", max_secs)?.unwrap_or(DEFAULT_DURATION_SECS);
    Ok((call.origin.now_secs + secs) * 1_000)
}

fn result(session: &Credential, token: &str) -> Xml {
    let mut xml = Xml::default();
    xml.open("Credentials")
        .text("AccessKeyId", &session.access_key)
        .text("SecretAccessKey", &session.secret_key)
        .text("SessionToken", token)
        .optional("Expiration", session.expires_ms.map(format_time))
        .close("Credentials");
    let (arn, id) = as_role(session).unwrap_or((user_arn(&session.user.name), &session.access_key));
    xml.open("AssumedRoleUser")
        .text("Arn", &arn)
        .text("AssumedRoleId", id)
        .close("AssumedRoleUser");
    xml
}

/// The ARN and the user id of a role session. None for any other credential.
fn as_role(credential: &Credential) -> Option<(String, &str)> {
    let session = credential.session.as_ref()?.role.as_ref()?;
    let (_, role) = split_principal(&credential.user.name);
    Some((format!("arn:aws:sts::{ACCOUNT}:assumed-role/{role}/{}", session.name), &session.user_id))
}

pub(super) fn caller_identity(call: &Call<'_>) -> Xml {
    let name = call.caller();
    let mut xml = Xml::default();
    let (arn, id) = call.principal.credential().and_then(as_role).unwrap_or((user_arn(name), name));
    xml.text("Arn", &arn).text("UserId", id).text("Account", ACCOUNT);
    xml
}
