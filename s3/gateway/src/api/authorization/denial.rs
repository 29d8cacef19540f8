//! The error that a denied request gets, with the cause that its caller may learn. Pure.

use dulse_s3_store::auth::{
    authorize::Resource,
    decision::{Decision, NO_SHARING, NOT_FOR_SESSIONS, Source},
    policy::{action::Action, minio_actions::OnMinio, work::Work},
    principals::Principal,
};

use crate::api::errors::{S3Error, S3Result};

/// The maximum length of an ARN quoted in a denial message. A denial names its key separately, and
/// DeleteObjects returns up to a thousand denials.
const MAX_QUOTED_ARN_BYTES: usize = 256;

const UNKNOWN_ADDRESS: &str = ". The client's address is unknown, because the request came through a \
                               proxy that --trusted-proxies does not list";

/// Turns a denial into an AccessDenied error. The message names no policy statement, because the
/// caller may not be allowed to read the policy.
pub fn enforce(
    decision: Decision<'_>,
    caller: &Principal,
    action: Action,
    resource: Resource<'_>,
    work: &Work,
) -> S3Result<()> {
    let cause = match decision {
        Decision::Allowed(_) => return Ok(()),
        Decision::Denied(Source::User(_), _) if caller.role_session().is_some() => {
            "a policy of the role or its groups denies it".to_owned()
        }
        Decision::Denied(Source::User(_), _) => "a user policy denies it".to_owned(),
        Decision::Denied(source, _) => format!("{source} denies it"),
        Decision::NotAllowed | Decision::OutsideKey
            if resource.on_minio == OnMinio::Never && caller.is_from_minio() =>
        {
            NO_SHARING.to_owned()
        }
        Decision::OutsideSession => "the session policy does not allow it".to_owned(),
        Decision::OutsideKey => "the access key's policy does not allow it".to_owned(),
        Decision::NotForSessions => NOT_FOR_SESSIONS.to_owned(),
        Decision::Aborted(cause) => return Err(S3Error::denied(cause)),
        Decision::NotAllowed => {
            let scope = if resource.rules.is_some() && action.is_s3() {
                format!("bucket {}", resource.bucket)
            } else {
                "every bucket".to_owned()
            };
            let permission = action.permission();
            format!(
                "it requires the permission `{permission}` on {scope}, or a policy that allows it"
            )
        }
    };
    let mut arn = resource.arn();
    if arn.len() > MAX_QUOTED_ARN_BYTES {
        arn.replace_range(arn.floor_char_boundary(MAX_QUOTED_ARN_BYTES).., "…");
    }
    let hint = if work.lacks_address() { UNKNOWN_ADDRESS } else { "" };
    Err(S3Error::denied(format!("{caller} may not {action} on {arn}: {cause}{hint}")))
}

/// Adds to the denial of a listing the prefixes that its caller may list. The console reads them from
/// the message, as a JSON array.
pub(super) fn with_listable_prefixes(denial: S3Error, prefixes: Vec<String>) -> S3Error {
    if prefixes.is_empty() {
        return denial;
    }
    let prefixes = serde_json::Value::from(prefixes);
    S3Error::denied(format!("{}. It may list the prefixes {prefixes}", denial.cause()))
}
