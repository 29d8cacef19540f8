//! Lets anyone add a needle, and only a trusted client change or delete one.
//!
//! A trusted client's write is served as [`Caller::Trusted`]. Any other upload may only create its
//! needle, which the volume's writer checks. With a write key, the token decides instead.

use axum::{
    body::to_bytes,
    http::{Method, StatusCode, request::Parts},
    response::Response,
};
use dulse_shared::{
    net::{
        gateway::Caller,
        refusals::{
            OTHER_WAYS_TO_DELETE, OTHER_WAYS_TO_UPLOAD, RESTRICTED_UPLOAD, UntrustedRequest,
        },
        trust::UntrustedClient,
    },
    wire::{Code, Problem, ProblemBody},
};

use super::{
    needle_path::{self, NeedlePath},
    query::Query,
    state::PublicPort,
};

/// The maximum size of a primary's error.
const MAX_ERROR_BYTES: usize = 64 << 10;

/// Returns the client of a write that may only create a needle, or `None` if it may do anything.
pub(super) fn decide(
    port: &PublicPort,
    request: &Parts,
) -> Result<Option<UntrustedClient>, Problem> {
    let access = &port.settings.masters.access;
    let client = match access.with_trusted(|trusted| trusted.check(request)) {
        Some(Ok(())) => return Ok(None),
        Some(Err(client)) => Some(client),
        None => None,
    };
    let (action, alternative) = if request.method == Method::DELETE {
        ("deleting a file", Some(OTHER_WAYS_TO_DELETE))
    } else if Query::new(request.uri.query()).is_true("cm") {
        // Deleting a manifest deletes whatever it lists.
        ("storing a chunk manifest", None)
    } else if client.is_none() || access.required().trusted_uploads_only {
        (RESTRICTED_UPLOAD, Some(OTHER_WAYS_TO_UPLOAD))
    } else {
        return Ok(client);
    };
    // A mistyped path gets its own error.
    NeedlePath::parse(&needle_path::decode(request.uri.path())?)?;
    port.settings.store.level().active().require_lowest()?;
    let Some(client) = client else {
        let message = "this server has yet to learn from the leading master who may write; nothing was \
                       changed: try again, and see `dulse status`";
        return Err(Problem::new(Code::NotReady, message));
    };
    let untrusted = UntrustedRequest { client, action, alternative, headers: &request.headers };
    Err(access.refusals.refuse(&untrusted, port.settings.clock.boot()))
}

/// Whether the uploads that `port` serves come from untrusted clients without a token.
pub(super) fn is_untrusted(port: &PublicPort) -> bool {
    port.caller == Caller::Public && port.settings.tokens.write.is_none()
}

pub(super) fn refuse_overwrite(port: &PublicPort, request: &Parts) -> Problem {
    let untrusted = UntrustedRequest {
        client: request.extensions.get().copied().unwrap_or(UntrustedClient::UNKNOWN),
        action: "replacing a stored or deleted file",
        alternative: Some(
            "For a new file, assign a new fid: an unused one can expire after two days",
        ),
        headers: &request.headers,
    };
    port.settings.masters.access.refusals.refuse(&untrusted, port.settings.clock.boot())
}

/// Passes on a primary's response to a forwarded write. If it refuses an untrusted client, this server
/// refuses instead, because the primary does not know who that is.
pub(super) async fn name_refused_client(
    port: &PublicPort,
    request: &Parts,
    response: Response,
) -> Result<Response, Problem> {
    if !is_untrusted(port) || response.status() != StatusCode::FORBIDDEN {
        return Ok(response);
    }
    let body = to_bytes(response.into_body(), MAX_ERROR_BYTES).await.unwrap_or_default();
    Err(match serde_json::from_slice::<ProblemBody>(&body) {
        Ok(refusal) if refusal.code == Code::Untrusted => refuse_overwrite(port, request),
        Ok(refusal) => Problem::new(refusal.code, refusal.error),
        Err(_) => Problem::new(Code::Forbidden, "the volume's primary has refused the write"),
    })
}
