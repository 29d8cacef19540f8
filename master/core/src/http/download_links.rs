//! The parameters of `/dir/lookup` that ask for a download link.

use std::time::Duration;

use axum::http::request::Parts;
use dulse_image::{is_link_parameter, link_query};
use dulse_shared::{
    duration::parse_duration,
    id::Fid,
    net::{
        download_link::{DownloadLink, MAX_VALIDITY},
        gateway::Caller,
    },
    wire::Problem,
};

use super::{
    params::{Params, bad_request},
    state::HttpState,
};

/// The parameters that concern the lookup, and are not signed.
const UNSIGNED: [&str; 3] = ["fileId", "expires", "pretty"];

/// Returns the link's fid and its token. `None` if the request asks for no link.
pub(super) fn sign(
    state: &HttpState,
    head: &Parts,
    params: &Params,
) -> Result<Option<(Fid, String)>, Problem> {
    if !params.has("expires") && !params.pairs().any(|(name, _)| is_link_parameter(name)) {
        return Ok(None);
    }
    state.check_fid_api(Caller::Public)?;
    state.require_trust(head, "getting a download link")?;
    let refuse = |why: &str| bad_request(format!("a download link needs {why}"));
    let key = state.tokens.read.as_ref();
    let key = key.ok_or_else(|| refuse("--jwt-read-signing-key-file on every server"))?;
    let fid = params.parsed("fileId")?.ok_or_else(|| refuse("a whole fid as fileId"))?;
    let validity = params.value("expires").and_then(|text| parse_duration(text).ok());
    let validity = validity.filter(|it| (Duration::from_secs(1)..=MAX_VALIDITY).contains(it));
    let validity =
        validity.ok_or_else(|| refuse("expires, with a time from 1s to 7d, such as 1h"))?;
    let is_signed = |name: &str| !UNSIGNED.iter().any(|it| it.eq_ignore_ascii_case(name));
    let query = link_query(params.pairs().filter(|(name, _)| is_signed(name)))?;
    state.cluster.feature_level().require_links("a download link")?;
    let now_secs = state.cluster.clock.wall_secs();
    Ok(Some((fid, key.sign_link(&DownloadLink { fid, query }, now_secs, Some(validity)))))
}
