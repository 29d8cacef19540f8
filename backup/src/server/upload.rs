//! The PUT that stores a backup's needle again: its uploaded bytes, and its metadata as headers and parameters.

use std::collections::BTreeMap;

use axum::{
    body::Body,
    http::{HeaderMap, HeaderName, HeaderValue, header},
};
use dulse_shared::form::disposition;
use dulse_volume::{
    format::NeedleMeta,
    io::reader::{Found, ReadError},
};

const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];

/// A request for a needle, without its method and its fid.
#[derive(Default)]
pub(crate) struct NeedleRequest {
    pub(crate) query: String,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Body,
    pub(crate) body_bytes: u64,
}

impl NeedleRequest {
    /// A request that addresses the needle itself, and not the chunks that it may list.
    pub(crate) fn for_itself() -> Self {
        Self { query: "cm=false".to_owned(), ..Self::default() }
    }
}

/// Builds the upload request for a backup's needle. If the needle is corrupt, the body ends with an
/// error, so no server stores it.
pub(crate) async fn upload_of(needle: &Found) -> Result<NeedleRequest, ReadError> {
    let (start, body_bytes, body) = match needle {
        Found::Whole(whole) => {
            (whole.data.clone(), whole.data.len() as u64, Body::from(whole.data.clone()))
        }
        Found::Large(large) => {
            let start = large.start(GZIP_MAGIC.len() as u64).await?;
            (start, large.data_len(), Body::from_stream(large.clone().stream()))
        }
    };
    let meta = needle.meta();
    let mut headers = headers_of(meta);
    headers.insert(header::CONTENT_LENGTH, body_bytes.into());
    // Other programs flag some data as gzipped although it is not, and servers serve such data
    // unchanged.
    if meta.is_gzipped && start.starts_with(&GZIP_MAGIC) {
        headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    }
    Ok(NeedleRequest { query: query_of(meta), headers, body, body_bytes })
}

fn query_of(meta: &NeedleMeta) -> String {
    let mut parameters = vec![format!("cm={}", meta.is_chunk_manifest)];
    parameters.extend(meta.last_modified_secs.map(|secs| format!("ts={secs}")));
    parameters.extend((!meta.ttl.is_none()).then(|| format!("ttl={}", meta.ttl)));
    parameters.join("&")
}

/// Converts a needle's metadata to upload headers. A content type or pair that is not a valid
/// header is omitted; no server could have returned it either.
fn headers_of(meta: &NeedleMeta) -> HeaderMap {
    let mut headers = HeaderMap::new();
    let mut add = |name: &str, value: &[u8]| {
        if let (Ok(name), Ok(value)) = (HeaderName::try_from(name), HeaderValue::from_bytes(value))
        {
            headers.insert(name, value);
        }
    };
    // A server names an upload without a name after its fid. A path with an empty last segment prevents that.
    let name = meta.name.as_deref().filter(|name| !name.is_empty()).unwrap_or(b"/");

    add("content-disposition", disposition("inline", name).as_bytes());
    if let Some(mime) = meta.mime.as_deref().filter(|mime| !mime.is_empty()) {
        add("content-type", mime);
    }
    let pairs: BTreeMap<String, String> = serde_json::from_slice(&meta.pairs).unwrap_or_default();
    for (name, value) in pairs {
        add(&format!("seaweed-{name}"), value.as_bytes());
    }
    headers
}
