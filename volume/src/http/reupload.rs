//! The PUT that stores a needle again: its uploaded bytes, and its metadata as headers and parameters.

use std::collections::BTreeMap;

use axum::{
    body::{Body, to_bytes},
    http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header},
    response::Response,
};
use dulse_shared::{
    form::disposition,
    net::upload_query::UploadQuery,
    wire::{
        Code, Problem, ProblemBody,
        needle_restore::{self, RestoreMode},
    },
};

use crate::{
    format::{NeedleMeta, split_pairs},
    io::reader::{Found, ReadError},
};

const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];
/// The maximum size of an error's body, which is one message.
const MAX_PROBLEM_BYTES: usize = 64 << 10;

/// A request for a needle, without its method and its fid.
#[derive(Default)]
pub struct NeedleRequest {
    pub query: String,
    pub headers: HeaderMap,
    pub body: Body,
    pub body_bytes: u64,
}

impl NeedleRequest {
    /// A request that addresses the needle itself, and not the chunks that it may list.
    pub fn for_itself() -> Self {
        Self { query: "cm=false".to_owned(), ..Self::default() }
    }

    /// Gives an upload another modification time. Of two `ts` parameters, the first counts.
    #[must_use]
    pub(super) fn modified_at(self, secs: u64) -> Self {
        Self { query: format!("ts={secs}&{}", self.query), ..self }
    }

    /// Makes an upload a restore, on the condition `mode`.
    #[must_use]
    pub fn restoring(self, mode: RestoreMode) -> Self {
        Self { query: format!("{}&{}={mode}", self.query, needle_restore::PARAMETER), ..self }
    }
}

/// Builds the upload request for a stored needle. If the needle is corrupt, the body ends with an
/// error, so no server stores it.
pub async fn upload_of(needle: &Found) -> Result<NeedleRequest, ReadError> {
    let (start, body_bytes, body) = match needle {
        Found::Whole(whole) => {
            (whole.data.clone(), whole.data.len() as u64, Body::from(whole.data.clone()))
        }
        Found::Large(large) => {
            let start = large.start(GZIP_MAGIC.len() as u64).await?;
            (start, large.data_len(), Body::from_stream(large.clone().stream()))
        }
    };
    // Every field is named, so that a new one cannot be forgotten.
    let NeedleMeta { is_gzipped, is_chunk_manifest, name, mime, last_modified_secs, ttl, pairs } =
        needle.meta();
    let (custom, chunk_of) = split_pairs(pairs);
    let mut headers = headers_of(name.as_deref(), mime.as_deref(), custom);
    headers.insert(header::CONTENT_LENGTH, body_bytes.into());
    // Other programs flag some data as gzipped although it is not, and servers serve such data
    // unchanged.
    if *is_gzipped && start.starts_with(&GZIP_MAGIC) {
        headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    }
    let query = UploadQuery {
        is_chunk_manifest: *is_chunk_manifest,
        modified_secs: *last_modified_secs,
        ttl: Some(*ttl).filter(|ttl| !ttl.is_none()),
        chunk_of,
        restore: None,
    };
    Ok(NeedleRequest { query: query.to_string(), headers, body, body_bytes })
}

/// Converts a needle's metadata to upload headers. A content type or pair that is not a valid
/// header is omitted; no server could have returned it either.
fn headers_of(
    name: Option<&[u8]>,
    mime: Option<&[u8]>,
    pairs: BTreeMap<String, String>,
) -> HeaderMap {
    let mut headers = HeaderMap::new();
    let mut add = |name: &str, value: &[u8]| {
        if let (Ok(name), Ok(value)) = (HeaderName::try_from(name), HeaderValue::from_bytes(value))
        {
            headers.insert(name, value);
        }
    };
    // A server names an upload without a name after its fid. A path with an empty last segment prevents that.
    let name = name.filter(|name| !name.is_empty()).unwrap_or(b"/");

    add("content-disposition", disposition("inline", name).as_bytes());
    if let Some(mime) = mime.filter(|mime| !mime.is_empty()) {
        add("content-type", mime);
    }
    for (name, value) in pairs {
        add(&format!("seaweed-{name}"), value.as_bytes());
    }
    headers
}

/// Returns a successful response, or else the error that it carries.
pub async fn successful(response: Response) -> Result<Response, Problem> {
    let status = response.status();
    if status.is_success() {
        return Ok(response);
    }
    // An error from this process is an extension, and has no body yet.
    if let Some(problem) = response.extensions().get::<Problem>() {
        return Err(problem.clone());
    }
    let body = to_bytes(response.into_body(), MAX_PROBLEM_BYTES).await;
    Err(match body.as_deref().map(serde_json::from_slice::<ProblemBody>) {
        Ok(Ok(problem)) => Problem::new(problem.code, problem.error),
        Ok(Err(_)) if status == StatusCode::NOT_FOUND => {
            Problem::new(Code::NotFound, "no such needle")
        }
        _ => Problem::new(Code::VolumeUnavailable, format!("a volume server returned {status}")),
    })
}
