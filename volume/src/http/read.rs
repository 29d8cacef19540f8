//! GET and HEAD of a needle.
//!
//! A small needle is verified before its first byte is sent. The response for a corrupt large one
//! continues from another replica, or breaks off. HEAD always reports the uncompressed length.

use std::{ops::Range, sync::Arc};

use axum::{
    body::Body,
    http::{HeaderMap, HeaderValue, Method, StatusCode, header, request::Parts},
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use dulse_shared::{
    net::{
        conditional::{Conditions, Validators, Verdict},
        gateway::Caller,
        range::{Selection, content_range, select},
    },
    wire::{Code, FILE_STORE, Problem},
};
use futures_util::{StreamExt, stream};

use super::{
    byte_ranges, charset,
    content_headers::{self, HeaderInputs, etag},
    error::{read_problem, require_current, volume_not_here},
    forward::read_from_other_replica,
    image::{self, Transform},
    manifest::{Manifest, code_of},
    needle_path::{self, NeedlePath},
    query::Query,
    read_retry::read_around_stale_replica,
    s3_guard::S3Guard,
    source::NeedleSource,
    state::PublicPort,
};
use crate::{
    format::NeedleMeta,
    io::{
        gunzip,
        large_needle::LargeNeedle,
        reader::{Found, ReadError, read_confirmed, read_needle},
        response_memory::{self, ResponseMemory, SMALL_BYTES},
    },
};

/// The maximum size of gzip data that is decompressed inline. Larger data can take a millisecond,
/// so it goes to the blocking pool.
const INLINE_GUNZIP_BYTES: usize = 4 << 10;
/// The length of the gzip magic number.
const GZIP_MAGIC_BYTES: u64 = 2;
static READERS: gunzip::CorePermits = gunzip::CorePermits::new(gunzip::cores);

/// Serves the needle that the path names.
pub(super) async fn read(state: &PublicPort, request: &Parts) -> Result<Response, Problem> {
    let path = needle_path::decode(request.uri.path())?;
    let path = NeedlePath::parse(&path)?;
    let query = Query::new(request.uri.query());
    content_headers::check_query(query)?;
    let wants_raw_manifest = query.wants_raw_manifest()?;
    let wants_deleted = query.flag("readDeleted")?;
    let id = path.fid.volume;
    let store = &state.settings.store;
    let volume = store.volume(id).ok_or_else(|| volume_not_here(store, id))?;
    let key = path.fid.key;
    let cookie = path.fid.cookie;
    let mut found = read_needle(&volume, key, cookie).await;
    // Rare branches are boxed, so that they do not enlarge the future of every read.
    let mut reaches_others = true;
    if matches!(found, Err(ReadError::NoLease(_))) {
        if let Err(problem) = require_current(&volume) {
            return Box::pin(read_around_stale_replica(state, request)).await.ok_or(problem);
        }
        let is_confirmed = Box::pin(state.settings.links.confirm(&volume)).await;
        if is_confirmed == Some(true) {
            found = Box::pin(read_confirmed(&volume, key, cookie, true)).await;
        }
        reaches_others = is_confirmed.is_some();
    }
    // Try another replica: this one may learn late of commits and epochs if its disk is slow, and a
    // redirected client knows no other server.
    if matches!(found, Err(ReadError::NoLease(_) | ReadError::Undecided(_)))
        && reaches_others
        && state.caller != Caller::Gateway
        && let Some(response) = Box::pin(read_from_other_replica(state, request)).await
    {
        return Ok(response);
    }
    if wants_deleted == Some(true) && matches!(found, Err(ReadError::NotFound)) {
        let text = "readDeleted is not supported: bring the file back with `dulse undelete`";
        return Err(Problem::new(Code::BadRequest, text));
    }
    let found = found.map_err(|error| read_problem(path.fid, &error))?;
    if let Some(guard) = S3Guard::of(state, &volume, path.fid) {
        guard.check_stored(found.meta())?;
    }
    let mut response = serve_found(state, request, path, found, wants_raw_manifest).await?;
    if charset::is_missing(request, &response) {
        charset::add_utf8(response.headers_mut());
    }
    Ok(response)
}

/// Serves a needle that the caller may read. If `wants_raw_manifest` is set, a chunk manifest is served as
/// it is stored, instead of the chunked file.
pub(super) async fn serve_found(
    source: &impl NeedleSource,
    request: &Parts,
    path: NeedlePath<'_>,
    found: Found,
    wants_raw_manifest: bool,
) -> Result<Response, Problem> {
    let etag = match &found {
        Found::Whole(needle) => etag(needle.checksum),
        Found::Large(needle) => etag(needle.checksum()),
    };
    if let Some(transform) = Transform::parse(Query::new(request.uri.query()))? {
        return Box::pin(read_image(source, request, path, found, &etag, transform)).await;
    }
    if found.meta().is_chunk_manifest && !wants_raw_manifest {
        let manifest = Box::pin(Manifest::of(path.fid.volume, &found)).await?;
        let meta = manifest.describe(found.meta());
        return Box::pin(Responder::new(request, path, &meta, &etag).with_chunks(source, manifest))
            .await;
    }
    match found {
        Found::Whole(needle) => {
            Responder::new(request, path, &needle.meta, &etag).with_data(needle.data).await
        }
        Found::Large(needle) => {
            let meta = needle.meta().clone();
            Box::pin(Responder::new(request, path, &meta, &etag).with_stream(source, needle)).await
        }
    }
}

/// Serves the needle's image, cropped or resized.
async fn read_image(
    source: &impl NeedleSource,
    request: &Parts,
    path: NeedlePath<'_>,
    found: Found,
    etag: &str,
    transform: Transform,
) -> Result<Response, Problem> {
    let (meta, len, stored) = match found {
        _ if found.meta().is_chunk_manifest
            && !Query::new(request.uri.query()).wants_raw_manifest()? =>
        {
            let manifest = Manifest::of(path.fid.volume, &found).await?;
            let len = manifest.len();
            (manifest.describe(found.meta()), len, manifest.stream(source, 0..len).boxed())
        }
        Found::Whole(needle) => {
            (needle.meta, needle.data.len() as u64, stream::iter([Ok(needle.data)]).boxed())
        }
        Found::Large(needle) => {
            (needle.meta().clone(), needle.data_len(), source.stream(path.fid, needle, None).await?)
        }
    };
    let responder = Responder::new(request, path, &meta, etag);
    if let Some(response) = responder.unmet_condition() {
        return Ok(response);
    }
    let data = image::transformed(stored, len, meta.is_gzipped, transform).await?;
    responder.content(responder.described.headers(), data)
}

/// Builds the response to one request for one needle.
struct Responder<'a> {
    request: &'a Parts,
    described: HeaderInputs<'a>,
}

impl<'a> Responder<'a> {
    fn new(request: &'a Parts, path: NeedlePath<'a>, meta: &'a NeedleMeta, etag: &'a str) -> Self {
        let validators = Validators { etag, last_modified_secs: meta.last_modified_secs };
        let query = Query::new(request.uri.query());
        Self { request, described: HeaderInputs { meta, validators, path, query } }
    }

    async fn with_data(&self, data: Bytes) -> Result<Response, Problem> {
        if let Some(response) = self.unmet_condition() {
            return Ok(response);
        }
        let mut headers = self.described.headers();
        if !self.described.meta.is_gzipped || !gunzip::is_gzip(&data) {
            return self.content(headers, data);
        }
        if self.takes_gzip(&mut headers) {
            return self.content(headers, data);
        }
        Box::pin(self.with_unzipped(headers, data)).await
    }

    async fn with_unzipped(&self, headers: HeaderMap, data: Bytes) -> Result<Response, Problem> {
        let zipped = data.clone();
        let unzip = move || {
            let is_short = response_memory::is_short();
            let longest = if is_short { SMALL_BYTES as usize } else { gunzip::MAX_COLLECTED_BYTES };
            let plain = gunzip::collect(&zipped, longest)?;
            Ok(plain.map(|plain| ResponseMemory::new(plain.len()).with(plain)))
        };
        let is_fast = data.len() <= INLINE_GUNZIP_BYTES;
        let plain = if is_fast { unzip() } else { gunzip::run_with_permit(&READERS, unzip).await };
        match plain.map_err(|error| self.broken_gzip(&error))? {
            Some(plain) => self.content(headers, plain),
            None => self.decompressed(headers, stream::iter([Ok(data)])).await,
        }
    }

    async fn with_chunks(
        &self,
        source: &impl NeedleSource,
        manifest: Arc<Manifest>,
    ) -> Result<Response, Problem> {
        if let Some(response) = self.unmet_condition() {
            return Ok(response);
        }
        let mut headers = self.described.headers();
        let len = manifest.len();
        headers.insert(FILE_STORE, HeaderValue::from_static("chunked"));
        if self.is_head() {
            return Ok(head_only(headers, len));
        }
        let Some((status, range)) = self.select(&mut headers, len) else {
            return Ok(unsatisfiable(len));
        };
        let mut data = Box::pin(manifest.stream(source, range).peekable());
        // An error in the first piece can still be reported with a status.
        match data.as_mut().peek().await {
            Some(Err(error)) => Err(Problem::new(code_of(error), error.to_string())),
            _ => Ok(respond(status, headers, Body::from_stream(data))),
        }
    }

    async fn with_stream(
        &self,
        source: &impl NeedleSource,
        needle: LargeNeedle,
    ) -> Result<Response, Problem> {
        if let Some(response) = self.unmet_condition() {
            return Ok(response);
        }
        let mut headers = self.described.headers();
        let fid = self.described.path.fid;
        if self.is_really_gzipped(&needle).await? && !self.takes_gzip(&mut headers) {
            return self.decompressed(headers, source.stream(fid, needle, None).await?).await;
        }
        let len = needle.data_len();
        if self.is_head() {
            return Ok(head_only(headers, len));
        }
        let Some((status, range)) = self.select(&mut headers, len) else {
            return Ok(unsatisfiable(len));
        };
        let part = (status == StatusCode::PARTIAL_CONTENT).then_some(range);
        let data = source.stream(fid, needle, part).await?;
        Ok(respond(status, headers, Body::from_stream(data)))
    }

    fn selection(&self, len: u64) -> Selection {
        let requested =
            self.request.headers.get(header::RANGE).and_then(|value| value.to_str().ok());
        let requested =
            requested.filter(|_| self.described.validators.range_counts(&self.request.headers));
        requested.map_or(Selection::Whole, |requested| select(requested, len))
    }

    /// Selects the status and the byte range to send of `len` bytes, and sets the matching
    /// `headers`. `None` if the range is unsatisfiable. A request for several ranges gets all the
    /// data.
    fn select(&self, headers: &mut HeaderMap, len: u64) -> Option<(StatusCode, Range<u64>)> {
        let (status, range) = match self.selection(len) {
            Selection::Unsatisfiable => return None,
            Selection::Parts(mut parts) if parts.len() == 1 => {
                let range = parts.remove(0);
                let value = content_range(&range, len);
                headers.insert(header::CONTENT_RANGE, HeaderValue::try_from(value).ok()?);
                (StatusCode::PARTIAL_CONTENT, range)
            }
            Selection::Whole | Selection::Parts(_) => (StatusCode::OK, 0..len),
        };
        headers.insert(header::CONTENT_LENGTH, HeaderValue::from(range.end - range.start));
        Some((status, range))
    }

    /// Whether the needle is flagged as gzipped and also begins with the gzip magic number. Other
    /// programs flag some data that is not gzip.
    async fn is_really_gzipped(&self, needle: &LargeNeedle) -> Result<bool, Problem> {
        if !self.described.meta.is_gzipped {
            return Ok(false);
        }
        let problem = |error| read_problem(self.described.path.fid, &error);
        if gunzip::is_gzip(&needle.start(GZIP_MAGIC_BYTES).await.map_err(problem)?) {
            return Ok(true);
        }
        // Verify the first bytes, because the magic number may be corrupt, which a read of another
        // range would not notice.
        needle.clone().stream_range(0..GZIP_MAGIC_BYTES).await.map(|_| false).map_err(problem)
    }

    /// Serves data from memory, whole or the requested ranges.
    fn content(&self, mut headers: HeaderMap, data: Bytes) -> Result<Response, Problem> {
        let len = data.len() as u64;
        if self.is_head() {
            return Ok(head_only(headers, len));
        }
        // Send no multipart body with a Content-Encoding, which clients would apply to its framing
        // too.
        if let Selection::Parts(parts) = self.selection(len)
            && parts.len() > 1
            && !headers.contains_key(header::CONTENT_ENCODING)
        {
            let body = byte_ranges::multipart(&mut headers, &data, &parts);
            return Ok(respond(StatusCode::PARTIAL_CONTENT, headers, body));
        }
        let Some((status, range)) = self.select(&mut headers, len) else {
            return Ok(unsatisfiable(len));
        };
        let part = data.slice(range.start as usize..range.end as usize);
        Ok(respond(status, headers, Body::from(part)))
    }

    /// Streams gzipped data that is too long to decompress in memory, without a length and without
    /// ranges.
    async fn decompressed<S>(&self, mut headers: HeaderMap, zipped: S) -> Result<Response, Problem>
    where
        S: stream::Stream<Item = std::io::Result<Bytes>> + Send + 'static,
    {
        if self.is_head() {
            let len = gunzip::measure_stream(zipped).await;
            return Ok(head_only(headers, len.map_err(|error| self.broken_gzip(&error))?));
        }
        headers.insert(header::ACCEPT_RANGES, HeaderValue::from_static("none"));
        let body = Body::from_stream(gunzip::decompress(zipped));
        Ok(respond(StatusCode::OK, headers, body))
    }

    /// Whether gzipped data may be sent to this client without decompression. Sets `Vary`, and if
    /// so, `Content-Encoding`.
    fn takes_gzip(&self, headers: &mut HeaderMap) -> bool {
        headers.insert(header::VARY, HeaderValue::from_static("Accept-Encoding"));
        let takes = !self.is_head() && accepts_gzip(&self.request.headers);
        if takes {
            headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        }
        takes
    }

    fn is_head(&self) -> bool {
        self.request.method == Method::HEAD
    }

    fn unmet_condition(&self) -> Option<Response> {
        match self.described.validators.evaluate(&Conditions::of(&self.request.headers)) {
            Verdict::Proceed => None,
            Verdict::NotModified => Some(self.not_modified()),
            Verdict::Failed => {
                Some(respond(StatusCode::PRECONDITION_FAILED, HeaderMap::new(), Body::empty()))
            }
        }
    }

    fn not_modified(&self) -> Response {
        // Use a body of unknown length, so that no Content-Length is added. That header would have
        // to give the needle's length.
        let body = Body::from_stream(stream::empty::<std::io::Result<Bytes>>());
        respond(StatusCode::NOT_MODIFIED, self.described.headers_without_content(), body)
    }

    fn broken_gzip(&self, error: &std::io::Error) -> Problem {
        let fid = self.described.path.fid;
        let text = format!(
            "cannot decompress needle {fid}: {error}; send Accept-Encoding: gzip to get the \
             stored bytes"
        );
        Problem::new(Code::Corrupt, text)
    }
}

/// Builds a response by moving the header map in, whereas axum's tuple conversion would insert the
/// headers one by one.
fn respond(status: StatusCode, headers: HeaderMap, body: Body) -> Response {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    *response.headers_mut() = headers;
    response
}

fn head_only(mut headers: HeaderMap, len: u64) -> Response {
    headers.insert(header::CONTENT_LENGTH, HeaderValue::from(len));
    respond(StatusCode::OK, headers, Body::empty())
}

fn unsatisfiable(len: u64) -> Response {
    let text = format!("range not satisfiable: the needle has {len} bytes");
    let mut response = Problem::new(Code::RangeNotSatisfiable, text).into_response();
    if let Ok(value) = HeaderValue::try_from(format!("bytes */{len}")) {
        response.headers_mut().insert(header::CONTENT_RANGE, value);
    }
    response
}

/// Whether `Accept-Encoding` allows gzip, by name or by `*`, with a weight above 0.
fn accepts_gzip(request: &HeaderMap) -> bool {
    let values = request.get_all(header::ACCEPT_ENCODING).iter();
    let mut codings = values.filter_map(|value| value.to_str().ok()).flat_map(|v| v.split(','));
    codings.any(|coding| {
        let mut fields = coding.split(';').map(str::trim);
        let name = fields.next().unwrap_or_default();
        let weight = fields.find_map(|field| field.strip_prefix("q="));
        let is_refused =
            weight.and_then(|weight| weight.parse::<f32>().ok()).is_some_and(|q| q <= 0.0);
        !is_refused && (name == "*" || name.eq_ignore_ascii_case("gzip"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gzip_is_taken_by_name_or_star_unless_its_weight_is_zero() {
        for (value, takes) in [
            ("gzip", true),
            ("deflate, GZIP;q=0.5", true),
            ("*", true),
            ("gzip;q=0", false),
            ("gzip; q=0.000, br", false),
            ("identity", false),
            ("", false),
        ] {
            let headers =
                HeaderMap::from_iter([(header::ACCEPT_ENCODING, HeaderValue::from_static(value))]);
            assert_eq!(accepts_gzip(&headers), takes, "{value}");
        }
        assert!(!accepts_gzip(&HeaderMap::new()));
    }
}
