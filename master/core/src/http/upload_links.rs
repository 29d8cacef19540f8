//! The parameters of `/dir/assign` that ask for an upload link, and the link's URL.

use std::{collections::BTreeMap, time::Duration};

use axum::http::HeaderMap;
use dulse_shared::{
    duration::parse_duration,
    form::Metadata,
    id::Fid,
    net::{
        public_url::is_proxy_location,
        token::TokenKey,
        upload_link::{MAX_NEEDLES, MAX_VALIDITY, MediaRanges, UploadLink},
    },
    size::ByteSize,
    wire::Problem,
};

use super::{
    params::{Params, bad_request},
    state::HttpState,
};
use crate::assign::AssignRequest;

const PARAMETERS: [&str; 3] = ["maxSize", "type", "expires"];
const DEFAULT_VALIDITY: Duration = Duration::from_secs(15 * 60);
/// The longest validity that servers accept before the feature level of links that resume.
const FORMER_MAX_VALIDITY: Duration = Duration::from_secs(3600);
/// The maximum size of a link's metadata as JSON, which is part of its URL.
const MAX_META_BYTES: usize = 2 << 10;

pub(super) struct LinkRequest<'a> {
    key: &'a TokenKey,
    max_bytes: Option<u64>,
    types: Option<MediaRanges>,
    meta: Metadata,
    location: BTreeMap<String, String>,
    validity: Duration,
}

impl<'a> LinkRequest<'a> {
    /// `None` if the request asks for no link.
    pub(super) fn parse(
        state: &'a HttpState,
        params: &Params,
        headers: &HeaderMap,
        wanted: &AssignRequest,
    ) -> Result<Option<Self>, Problem> {
        if !PARAMETERS.iter().any(|name| params.has(name)) {
            return Ok(None);
        }
        let refuse = |why: &str| {
            bad_request(format!("maxSize, type and expires ask for an upload link, {why}"))
        };
        let key = state.tokens.write.as_ref();
        let key =
            key.ok_or_else(|| refuse("which needs --jwt-signing-key-file on every server"))?;
        if wanted.count > 1 || params.flag("cm")? {
            return Err(refuse("which stores one file: omit count and cm"));
        }
        // An unset variable in the application must not lift a limit.
        if let Some(name) =
            PARAMETERS.iter().find(|name| params.has(name) && params.value(name).is_none())
        {
            return Err(bad_request(format!(
                "the parameter {name} is empty: give a value, or omit it"
            )));
        }
        let max_bytes = params.parsed("maxSize")?.map(|ByteSize(bytes)| bytes);
        let max_file_bytes = state.max_needle_bytes * MAX_NEEDLES;
        if max_bytes.is_some_and(|bytes| !(1..=max_file_bytes).contains(&bytes)) {
            return Err(refuse(&format!(
                "whose maxSize is from 1 byte to {}",
                ByteSize(max_file_bytes)
            )));
        }
        let validity = params.value("expires").map_or(Ok(DEFAULT_VALIDITY), parse_duration);
        let validity =
            validity.ok().filter(|it| (Duration::from_secs(1)..=MAX_VALIDITY).contains(it));
        let validity =
            validity.ok_or_else(|| refuse("whose expires is a time from 1s to 1d, such as 10m"))?;
        let meta = Metadata::of(headers);
        if meta.to_pairs().len() > MAX_META_BYTES {
            return Err(refuse(&format!(
                "whose Seaweed- headers have at most {MAX_META_BYTES} bytes"
            )));
        }
        let needs_tus = max_bytes.is_some_and(|bytes| bytes > state.max_needle_bytes);
        if needs_tus && !wanted.key.ttl.is_none() {
            return Err(refuse(&format!(
                "whose maxSize is at most {} with a ttl",
                ByteSize(state.max_needle_bytes)
            )));
        }
        if wanted.key.collection.is_s3() && (needs_tus || !meta.is_empty()) {
            return Err(refuse("which can neither resume nor have metadata in the collection s3"));
        }
        if needs_tus || !meta.is_empty() || validity > FORMER_MAX_VALIDITY {
            state
                .cluster
                .feature_level()
                .require_links("an upload link with these limits or with metadata")?;
        }
        let given = |name: &str| Some((name.to_owned(), params.value(name)?.to_owned()));
        let location = ["dataCenter", "rack", "dataNode"].into_iter().filter_map(given).collect();
        Ok(Some(Self { key, max_bytes, types: params.parsed("type")?, meta, location, validity }))
    }

    pub(super) fn sign(self, fid: Fid, now_secs: u64) -> String {
        let Self { key, max_bytes, types, meta, location, validity } = self;
        key.sign_link(
            &UploadLink { fid, max_bytes, types, meta, location },
            now_secs,
            Some(validity),
        )
    }
}

/// The scheme of a proxy is unknown, so its URL has none. A browser then takes that of its page.
pub(super) fn link_url(state: &HttpState, public_url: &str, fid: Fid, token: &str) -> String {
    let path = format!("/{fid}?jwt={token}");
    if is_proxy_location(public_url) {
        format!("//{public_url}{path}")
    } else {
        state.relay.http.url(public_url, path)
    }
}
