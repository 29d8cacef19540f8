//! The STS operations. There are no roles: as in MinIO, a session has its caller's permissions, narrowed by
//! its own policy.

use std::time::Duration;

use super::call::Call;
use crate::{
    api::{
        access::enforce,
        errors::{S3Result, s3_error},
        request::origin::format_time,
        response::xml::Xml,
    },
    auth::{
        admission,
        authorize::Resource,
        decision::Decision,
        policy::{
            action::Action,
            arn::{ACCOUNT, user_arn},
        },
        sessions,
    },
    metadata::session_salt,
};

const DEFAULT_DURATION: Duration = Duration::from_secs(3_600);
/// As long as a presigned URL can last.
const MAX_DURATION_SECS: u64 = 7 * 86_400;

/// A session gains nothing, so every key may ask for one unless a policy denies it.
pub(super) async fn assume_role(call: &Call<'_>) -> S3Result<Xml> {
    let Some(parent) = call.principal.credential().filter(|it| it.session.is_none()) else {
        return Err(s3_error!(
            AccessDenied,
            "access denied: temporary credentials cannot ask for further ones"
        ));
    };
    let resource = Resource::user(call.caller());
    let decision = call.decide(Action::AssumeRole, resource);
    if !matches!(decision, Decision::NotAllowed) {
        enforce(decision, &call.principal, Action::AssumeRole, resource)?;
    }
    let duration = call.duration(MAX_DURATION_SECS)?.unwrap_or(DEFAULT_DURATION);
    let expires_ms = (call.origin.now_secs + duration.as_secs()) * 1_000;
    let salt = session_salt::ensure(call.gateway.store()).await?;
    let (session, token) = sessions::issue(
        parent,
        &salt,
        expires_ms,
        call.optional("Policy"),
        call.gateway.store().random(),
    )?;
    if let Some(text) = call.optional("Policy") {
        admission::for_identity(call.gateway.store(), text).await?;
    }
    let mut xml = Xml::default();
    xml.open("Credentials")
        .text("AccessKeyId", &session.access_key)
        .text("SecretAccessKey", &session.secret_key)
        .text("SessionToken", &token)
        .text("Expiration", &format_time(session.expires_ms.unwrap_or(expires_ms)))
        .close("Credentials");
    xml.open("AssumedRoleUser")
        .text("Arn", &user_arn(call.caller()))
        .text("AssumedRoleId", &session.access_key)
        .close("AssumedRoleUser");
    Ok(xml)
}

pub(super) fn caller_identity(call: &Call<'_>) -> Xml {
    let (name, mut xml) = (call.caller(), Xml::default());
    xml.text("Arn", &user_arn(name)).text("UserId", name).text("Account", ACCOUNT);
    xml
}
