//! Decides for `can-i` whether an access key or an identity token could assume a role. Each
//! function returns the answer and its reason.

use serde_json::{Map, Value};

use super::{
    assumption::{RequestedRole, find_role, refusal_of_token, trust_in_key},
    authorize::{Resource, authorize},
    decision::Decision,
    dry_run::DryRunContext,
    oidc::{claims::VerifiedToken, web_identity::WebIdentity},
    policy::{
        action::Action,
        arn::{iam_arn, split_principal},
        trust::Trust,
    },
    principals::Principal,
    providers,
    registry::{self, invalid},
};
use crate::{
    error::{Error, Result},
    metadata::{
        access::identity::{
            IdentityKind::{self, Role},
            Provider,
        },
        store::Store,
    },
};

/// Resolves the role that `target` names, which is an ARN, `role/NAME` or a plain name.
async fn requested(store: &Store, target: &str) -> Result<RequestedRole> {
    if target.starts_with("arn:") {
        find_role(store, target).await
    } else {
        find_role(store, &iam_arn(Role, target)).await
    }
}

pub async fn by_key(
    store: &Store,
    caller: &Principal,
    target: &str,
    mut keys: DryRunContext,
) -> Result<(bool, String)> {
    let Some(user) = caller.user().filter(|user| !user.is_role() && !caller.is_session()) else {
        return Ok((false, "denied: only an access key can call AssumeRole".to_owned()));
    };
    keys.assume_usual_keys(caller, store.clock.wall_secs())?;
    let requested = requested(store, target).await?;
    let (resource, trust, grant) = match &requested {
        RequestedRole::Doubtful(cause) | RequestedRole::Missing(cause) => {
            return Ok((false, format!("denied: {cause}")));
        }
        RequestedRole::Placeholder => (
            Resource::user(&user.name),
            Trust::Named,
            "allowed: no role is meant, so the session has the caller's own permissions",
        ),
        RequestedRole::Role(name, role) => (
            Resource::identity(Role, name),
            trust_in_key(name, role, caller, &keys)?,
            "allowed by the trust policy",
        ),
    };
    let (is_allowed, reason) = match (trust, authorize(caller, Action::AssumeRole, resource, &keys))
    {
        (Trust::Refused(cause), _) => (false, format!("denied by the trust policy: {cause}")),
        (Trust::Named, Decision::NotAllowed | Decision::Allowed(_)) => (true, grant.to_owned()),
        (_, decision) => (decision.is_allowed(), decision.to_string()),
    };
    Ok((is_allowed, format!("sts:AssumeRole on {} is {reason}", resource.arn())))
}

/// Returns whether an authentic, unexpired token from `issuer` could assume the role `target`, and
/// why. The token's claims are the `jwt:NAME` entries of `context`.
pub async fn by_token(
    store: &Store,
    issuer: &str,
    target: &str,
    context: &[(String, String)],
) -> Result<(bool, String)> {
    let provider_name = providers::name_of(issuer).unwrap_or(split_principal(issuer).1).to_owned();
    let provider: Provider =
        registry::require(store, IdentityKind::Provider, &provider_name).await?;
    let pairs = context.iter().map(|(key, value)| (&**key, &**value));
    let mut keys =
        DryRunContext::parse(pairs.filter(|(key, _)| !key.starts_with("jwt:"))).map_err(invalid)?;
    keys.assume_usual_keys(&Principal::Anonymous, store.clock.wall_secs())?;
    let RequestedRole::Role(name, role) = requested(store, target).await? else {
        return Ok((false, format!("denied: the role {target:?} does not exist")));
    };
    let verdict = async {
        let token = VerifiedToken::new("", &claims(context, &provider)?, &provider)?;
        let identity = WebIdentity { provider_name, provider, token };
        identity.session_claims()?;
        if let Some(cause) = refusal_of_token(&name, &role, &identity, &keys)? {
            return Ok((false, format!("denied by the role {name}: {cause}")));
        }
        let groups = identity.describe_groups(&role, &identity.groups(store, &role).await?);
        Ok((true, format!("the token is allowed by the trust policy of role {name}{groups}")))
    };
    match verdict.await {
        Err(Error::WebIdentity(_, cause)) => Ok((false, format!("denied: {cause}"))),
        other => other,
    }
}

/// Builds a token's claims from the `jwt:NAME` entries of `context`. Each value is a string, unless
/// it is a JSON list or object.
fn claims(context: &[(String, String)], provider: &Provider) -> Result<Map<String, Value>> {
    let mut claims = Map::new();
    for (key, text) in context {
        let Some(name) = key.strip_prefix("jwt:") else { continue };
        let json =
            serde_json::from_str::<Value>(text).ok().filter(|it| it.is_array() || it.is_object());
        if claims.insert(name.to_owned(), json.unwrap_or(text.clone().into())).is_some() {
            return Err(invalid(format!("{key} is given twice: write a list in JSON")));
        }
    }
    claims.entry("iss").or_insert(provider.url.clone().into());
    claims.entry("aud").or_insert(provider.audiences.first().cloned().into());
    Ok(claims)
}
