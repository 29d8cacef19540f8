//! Verifies the token of a public request, and renews it for a write that is forwarded.

use axum::http::request::Parts;
use dulse_shared::{
    net::{gateway::Caller, token::Claim},
    wire::Problem,
};

use super::{
    forward::fid_of,
    link,
    needle_path::{self, NeedlePath},
    query::Query,
    state::{HttpSettings, PublicPort},
};

pub(super) fn check_token(port: &PublicPort, request: &Parts) -> Result<(), Problem> {
    let HttpSettings { tokens, clock, .. } = &port.settings;
    let Some(key) = (if request.method.is_safe() { &tokens.read } else { &tokens.write }) else {
        return Ok(());
    };
    let path = needle_path::decode(request.uri.path())?;
    let fid = NeedlePath::parse(&path)?.fid;
    let first = NeedlePath::parse(path.split('_').next().unwrap_or_default())?.fid;
    let query = Query::new(request.uri.query());
    let may_list = !request.method.is_safe() && query.is_true("cm");
    let check = |fid, more| {
        let jwt = query.value("jwt");
        let wanted = Claim { fid, may_list, more };
        key.check(jwt.as_deref(), &request.headers, wanted, clock.wall_secs())
    };
    // When several fids are assigned at once, their token names only the first.
    let more = fid.key.as_u64().saturating_sub(first.key.as_u64());
    check(fid, 0).or_else(|_| check(first, more))
}

/// The head of an authorized write with a new token, because its own may have expired during the
/// upload, or during a wait for the volume. A link keeps its limits. `None` if writes need no token.
pub(super) fn with_new_token(port: &PublicPort, request: &Parts) -> Option<Box<Parts>> {
    let HttpSettings { tokens, clock, .. } = &port.settings;
    if port.caller == Caller::Gateway {
        return None;
    }
    let key = tokens.write.as_ref()?;
    let query = request.uri.query();
    let may_list = Query::new(query).is_true("cm");
    let token = match link::of(request) {
        Some(link) => key.sign_link(link, clock.wall_secs(), None),
        None => key.sign(Claim { may_list, ..fid_of(request)?.into() }, clock.wall_secs()),
    };
    // The first `jwt` parameter takes precedence over any other token.
    let uri = format!("{}?jwt={token}&{}", request.uri.path(), query.unwrap_or_default());
    let mut renewed = Box::new(request.clone());
    renewed.uri = uri.parse().ok()?;
    Some(renewed)
}
