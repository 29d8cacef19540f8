//! Builds the response for a needle that was found: its conditions, ranges and content encoding.

use std::{ops::Range, sync::Arc};

use axum::{
    body::Body,
    http::{HeaderMap, HeaderValue, Method, StatusCode, header, request::Parts},
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use dulse_shared::{
    net::{
        caching::{Vary, headers_of_304},
        conditional::{Conditions, Validators, Verdict},
        range::{Selection, content_range, select},
        stored_gzip::{self, GZIP_TABLE, WANTS_STORED, accepts_gzip},
    },
    wire::{Code, FILE_STORE, Problem},
};
use futures_util::{StreamExt, future::ready, stream};

use super::{
    byte_ranges,
    content_headers::HeaderInputs,
    error::read_problem,
    manifest::{Manifest, code_of},
    needle_path::NeedlePath,
    query::Query,
    source::{DataStream, NeedleSource},
};
use crate::{
    format::{GzipTable, NeedleMeta},
    io::{
        gunzip,
        large_needle::LargeNeedle,
        response_memory::{self, ResponseMemory, SMALL_BYTES},
    },
};

/// The maximum size of gzip data that is decompressed inline. Larger data can take a millisecond,
/// so it goes to the blocking pool.
const INLINE_GUNZIP_BYTES: usize = 4 << 10;
/// The length of the gzip magic number.
const GZIP_MAGIC_BYTES: u64 = 2;
static READERS: gunzip::CorePermits = gunzip::CorePermits::new(gunzip::cores);

/// Builds the response to one request for one needle.
pub(super) struct Responder<'a> {
    request: &'a Parts,
    pub(super) described: HeaderInputs<'a>,
    /// The ETag of the needle's other encoding, which conditions may name too.
    other_etag: Option<&'a str>,
}

impl<'a> Responder<'a> {
    pub(super) fn new(
        request: &'a Parts,
        path: NeedlePath<'a>,
        meta: &'a NeedleMeta,
        etag: &'a str,
    ) -> Self {
        let validators = Validators { etag, last_modified_secs: meta.last_modified_secs };
        let query = Query::new(request.uri.query());
        Self {
            request,
            described: HeaderInputs { meta, validators, path, query },
            other_etag: None,
        }
    }

    pub(super) fn also_known_as(self, other_etag: &'a str) -> Self {
        Self { other_etag: Some(other_etag), ..self }
    }

    /// Whether the client gets the stored bytes of a needle that dulse has compressed.
    pub(super) fn wants_stored(&self) -> bool {
        let Parts { method, headers, .. } = self.request;
        let query = self.described.query;
        headers.contains_key(WANTS_STORED)
            || (stored_gzip::is_browsers_whole_read(method, headers)
                && !query.is_true("dl")
                && query.value("response-content-encoding").is_none()
                && stored_gzip::is_textual(self.described.content_type().as_bytes()))
    }

    /// Whether the response needs all `len` bytes of the data. HEAD needs none of them, and a single
    /// range only its own, so the rest need not be decompressed.
    pub(super) fn needs_all_data(&self, len: u64) -> bool {
        let is_one_range =
            matches!(self.selection(len), Selection::Parts(parts) if parts.len() == 1);
        !self.is_head() && !is_one_range
    }

    /// Serves the stored bytes of a needle that dulse has compressed.
    pub(super) async fn with_stored(
        &self,
        source: &impl NeedleSource,
        needle: LargeNeedle,
    ) -> Result<Response, Problem> {
        if let Some(response) = self.unmet_condition() {
            return Ok(response);
        }
        let mut headers = self.described.headers();
        stored_gzip::mark_as_gzip(&mut headers);
        if self.request.headers.contains_key(WANTS_STORED) {
            Vary::from(WANTS_STORED).add_to(&mut headers);
            let table = needle.table().and_then(GzipTable::encode);
            headers.extend(table.and_then(|it| it.try_into().ok()).map(|it| (GZIP_TABLE, it)));
        }
        self.streamed(source, headers, needle.into_stored()).await
    }

    pub(super) async fn with_data(&self, data: Bytes) -> Result<Response, Problem> {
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
            None => {
                let open = || ready(Ok(stream::iter([Ok(data.clone())]).boxed()));
                self.decompressed(headers, open).await
            }
        }
    }

    pub(super) async fn with_chunks(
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
        // HEAD reads one byte, because the first chunk is the first to expire.
        let selected = if self.is_head() {
            Some((StatusCode::OK, 0..len.min(1)))
        } else {
            self.select(&mut headers, len)
        };
        let Some((status, range)) = selected else { return Ok(unsatisfiable(len)) };
        let mut data = Box::pin(manifest.stream(source, range).peekable());
        // An error in the first piece can still be reported with a status.
        match data.as_mut().peek().await {
            Some(Err(error)) => Err(Problem::new(code_of(error), error.to_string())),
            _ if self.is_head() => Ok(head_only(headers, len)),
            _ => Ok(respond(status, headers, Body::from_stream(data))),
        }
    }

    pub(super) async fn with_stream(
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
            return self.decompressed(headers, || source.stream(fid, needle.clone(), None)).await;
        }
        self.streamed(source, headers, needle).await
    }

    async fn streamed(
        &self,
        source: &impl NeedleSource,
        mut headers: HeaderMap,
        needle: LargeNeedle,
    ) -> Result<Response, Problem> {
        let fid = self.described.path.fid;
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
    pub(super) fn content(&self, mut headers: HeaderMap, data: Bytes) -> Result<Response, Problem> {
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

    /// Streams gzipped data that is too long to decompress in memory. A whole response has no
    /// length. HEAD and ranges need one, and so `open` the data once more to measure it.
    async fn decompressed<F: Future<Output = Result<DataStream, Problem>>>(
        &self,
        mut headers: HeaderMap,
        open: impl Fn() -> F,
    ) -> Result<Response, Problem> {
        if !self.is_head() && !self.request.headers.contains_key(header::RANGE) {
            let body = Body::from_stream(gunzip::decompress(open().await?));
            return Ok(respond(StatusCode::OK, headers, body));
        }
        let len = gunzip::measure_stream(open().await?).await;
        let len = len.map_err(|error| self.broken_gzip(&error))?;
        if self.is_head() {
            return Ok(head_only(headers, len));
        }
        let Some((status, range)) = self.select(&mut headers, len) else {
            return Ok(unsatisfiable(len));
        };
        let body = Body::from_stream(gunzip::decompress_range(open().await?, range));
        Ok(respond(status, headers, body))
    }

    /// Whether gzipped data may be sent to this client without decompression. If so, sets
    /// `Content-Encoding`.
    fn takes_gzip(&self, headers: &mut HeaderMap) -> bool {
        let takes = !self.is_head() && accepts_gzip(&self.request.headers);
        if takes {
            headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        }
        takes
    }

    fn is_head(&self) -> bool {
        self.request.method == Method::HEAD
    }

    pub(super) fn unmet_condition(&self) -> Option<Response> {
        let validators = self.described.validators;
        let mut conditions = Conditions::of(&self.request.headers);
        let held_etag = match self.other_etag {
            Some(other) if conditions.equate(other, validators.etag) => other,
            _ => validators.etag,
        };
        match validators.evaluate(&conditions) {
            Verdict::Proceed => None,
            Verdict::NotModified => Some(self.not_modified(held_etag)),
            Verdict::Failed => {
                Some(respond(StatusCode::PRECONDITION_FAILED, HeaderMap::new(), Body::empty()))
            }
        }
    }

    fn not_modified(&self, etag: &str) -> Response {
        // Use a body of unknown length, so that no Content-Length is added. That header would have
        // to give the needle's length.
        let body = Body::from_stream(stream::empty::<std::io::Result<Bytes>>());
        let validators = Validators { etag, ..self.described.validators };
        let headers = headers_of_304(&HeaderInputs { validators, ..self.described }.headers());
        respond(StatusCode::NOT_MODIFIED, headers, body)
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

#[cfg(test)]
mod tests {
    use axum::http::Request;

    use super::*;

    #[test]
    fn head_and_a_single_range_do_not_need_all_data() {
        for (method, range, needs_all) in [
            (Method::GET, None, true),
            (Method::GET, Some("bytes=0-1,50-51"), true),
            (Method::GET, Some("bytes=0-1"), false),
            (Method::HEAD, None, false),
        ] {
            let mut request = Request::new(()).into_parts().0;
            request.method = method;
            request.headers.extend(range.map(|it| (header::RANGE, HeaderValue::from_static(it))));
            let path = NeedlePath::parse("/3,01637037d6").unwrap();
            let meta = NeedleMeta::default();
            let responder = Responder::new(&request, path, &meta, "\"0\"");
            assert_eq!(responder.needs_all_data(100), needs_all, "{request:?}");
        }
    }
}
