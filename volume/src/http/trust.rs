//! Lets anyone add a needle, and only a trusted client change or delete one.
//!
//! A trusted client's write is served as [`Caller::Trusted`]. Any other upload may only create its
//! needle, which the volume's writer checks. With a write key, the token decides instead.

use axum::http::{Method, request::Parts};
use dulse_shared::{
    net::{
        gateway::Caller,
        refusals::{UntrustedRequest, only_counts},
        trust::UntrustedClient,
    },
    wire::{FeatureLevel, Problem},
};

use super::{
    needle_path::{self, NeedlePath},
    query::Query,
    state::PublicPort,
};

/// Returns the client of a write that may only create a needle, or `None` if it may do anything.
pub(super) fn decide(
    port: &PublicPort,
    request: &Parts,
) -> Result<Option<UntrustedClient>, Problem> {
    let masters = &port.settings.masters;
    let checked = masters.trusted_clients.read().as_ref().map(|trusted| trusted.check(request));
    // Until a leader has sent the list, nobody is trusted, and a refusal is temporary.
    let Err(client) = checked.unwrap_or(Err(UntrustedClient::UNPROVEN)) else { return Ok(None) };
    let action = if request.method == Method::DELETE {
        "deleting a file"
    } else if Query::new(request.uri.query()).is_true("cm") {
        // Deleting a manifest deletes whatever it lists.
        "storing a chunk manifest"
    } else {
        return Ok(Some(client));
    };
    // A mistyped path gets its own error.
    NeedlePath::parse(&needle_path::decode(request.uri.path())?)?;
    port.settings.store.level().active().require_lowest()?;
    let level = confirmed_level(port);
    let untrusted = UntrustedRequest { client, action, headers: &request.headers, level };
    masters.refusals.admit(&untrusted, port.settings.clock.boot())?;
    Ok(None)
}

/// The cluster's feature level, once a leader has sent it. The stored one may be lower.
fn confirmed_level(port: &PublicPort) -> Option<FeatureLevel> {
    let is_confirmed = port.settings.masters.trusted_clients.read().is_some();
    is_confirmed.then(|| port.settings.store.level().active())
}

/// Whether the uploads that `port` serves come from untrusted clients without a token.
pub(super) fn is_untrusted(port: &PublicPort) -> bool {
    port.caller == Caller::Public && port.settings.tokens.write.is_none()
}

/// Whether an upload may replace a needle.
pub(super) fn may_replace(port: &PublicPort) -> bool {
    !is_untrusted(port) || only_counts(confirmed_level(port))
}

/// Counts an overwrite that a later feature level would refuse.
pub(super) fn count_overwrite(port: &PublicPort, request: &Parts) {
    port.settings.masters.refusals.count(client_of(request), port.settings.clock.boot());
}

pub(super) fn refuse_overwrite(port: &PublicPort, request: &Parts) -> Problem {
    let untrusted = UntrustedRequest {
        client: client_of(request),
        action: "replacing a stored or deleted file",
        headers: &request.headers,
        level: confirmed_level(port),
    };
    port.settings.masters.refusals.refuse(&untrusted, port.settings.clock.boot())
}

/// The client of an untrusted write, as the first server saw it.
pub(super) fn client_of(request: &Parts) -> UntrustedClient {
    request.extensions.get().copied().unwrap_or(UntrustedClient::UNKNOWN)
}
