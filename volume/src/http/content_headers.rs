//! Builds a needle's response headers from its stored metadata, then applies the request's
//! overrides. Pure.
//!
//! Whatever was stored or requested, only content types that are known to be harmless are served
//! without the CSP sandbox, and no stored pair can control a proxy or a browser.

use std::borrow::Cow;

use axum::http::{HeaderMap, HeaderName, HeaderValue, header};
use dulse_shared::{
    form::{OCTET_STREAM, disposition, is_generic_type, type_of_extension},
    net::{
        caching::Vary,
        conditional::{Validators, http_date},
        stored_gzip::is_textual,
    },
    wire::{Code, Problem},
};

use super::{charset, needle_path::NeedlePath, pair_headers::add_pairs, query::Query};
use crate::format::NeedleMeta;

/// The initial capacity of a header map, enough for a typical response.
const USUAL_HEADERS: usize = 16;

/// Query parameters that set a response header.
const OVERRIDES: [(&str, HeaderName); 6] = [
    ("response-cache-control", header::CACHE_CONTROL),
    ("response-content-disposition", header::CONTENT_DISPOSITION),
    ("response-content-encoding", header::CONTENT_ENCODING),
    ("response-content-language", header::CONTENT_LANGUAGE),
    ("response-content-type", header::CONTENT_TYPE),
    ("response-expires", header::EXPIRES),
];

/// The content types that no browser executes or loads other resources for, and that therefore need
/// no sandbox.
const HARMLESS: [&str; 21] = [
    OCTET_STREAM,
    "application/gzip",
    "application/json",
    "application/zip",
    "audio/mp4",
    "audio/mpeg",
    "audio/ogg",
    "audio/wav",
    "font/woff2",
    "image/avif",
    "image/bmp",
    "image/gif",
    "image/jpeg",
    "image/png",
    "image/webp",
    "image/x-icon",
    "text/csv",
    "text/markdown",
    "text/plain",
    "video/mp4",
    "video/webm",
];

/// The inputs for a needle's response headers: its metadata, and the request's path and query.
#[derive(Clone, Copy, Debug)]
pub(super) struct HeaderInputs<'a> {
    pub(super) meta: &'a NeedleMeta,
    /// The needle's quoted ETag and its modification time.
    pub(super) validators: Validators<'a>,
    /// The path of the request.
    pub(super) path: NeedlePath<'a>,
    pub(super) query: Query<'a>,
}

/// Formats a data checksum as a quoted ETag.
pub(super) fn etag(checksum: u32) -> String {
    let digit =
        |place: u32| char::from(b"0123456789abcdef"[(checksum >> (28 - 4 * place)) as usize & 15]);
    let mut etag = String::with_capacity(10);
    etag.extend(['"'].into_iter().chain((0..8).map(digit)).chain(['"']));
    etag
}

/// Fails if `dl` or a `response-*` parameter has a value that [`HeaderInputs`] could not apply.
pub(super) fn check_query(query: Query<'_>) -> Result<(), Problem> {
    if query.is_empty() {
        return Ok(());
    }
    query.flag("dl")?;
    for (parameter, _) in OVERRIDES {
        if query
            .value(parameter)
            .is_some_and(|value| HeaderValue::from_bytes(value.as_bytes()).is_err())
        {
            let text = format!("invalid parameter {parameter}: it contains a control character");
            return Err(Problem::new(Code::BadRequest, text));
        }
    }
    Ok(())
}

impl HeaderInputs<'_> {
    /// The headers of a response with content.
    pub(super) fn headers(&self) -> HeaderMap {
        let mut headers = HeaderMap::with_capacity(USUAL_HEADERS);
        add_pairs(&self.meta.pairs, &mut headers);
        headers.insert(header::ACCEPT_RANGES, const { HeaderValue::from_static("bytes") });
        let content_type = self.content_type();
        self.add_vary(content_type.as_bytes(), &mut headers);
        headers.insert(header::CONTENT_TYPE, content_type);
        self.add_disposition(&mut headers);
        self.add_validators(&mut headers);
        self.override_by_query(&mut headers);
        if !headers.get(header::CONTENT_TYPE).is_some_and(is_harmless) {
            headers.insert(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static("sandbox"));
        }
        headers
    }

    /// Adds `Vary`. It depends neither on the request nor on whether dulse has compressed the needle.
    fn add_vary(&self, content_type: &[u8], headers: &mut HeaderMap) {
        if charset::is_unstated_in(content_type) {
            const { Vary::by("Accept-Encoding, Accept") }.add_to(headers);
        } else if self.meta.is_gzipped || is_textual(content_type) {
            Vary::ACCEPT_ENCODING.add_to(headers);
        }
    }

    fn add_validators(&self, headers: &mut HeaderMap) {
        if let Ok(etag) = HeaderValue::from_bytes(self.validators.etag.as_bytes()) {
            headers.insert(header::ETAG, etag);
        }
        let date = self.validators.last_modified_secs.and_then(http_date);
        if let Some(Ok(date)) = date.map(HeaderValue::try_from) {
            headers.insert(header::LAST_MODIFIED, date);
        }
    }

    /// The stored content type, or else the type that the file name's extension suggests.
    pub(super) fn content_type(&self) -> HeaderValue {
        let stored = self.meta.mime.as_ref().filter(|mime| !is_generic_type(mime));
        if let Some(Ok(mime)) = stored.map(|mime| HeaderValue::from_maybe_shared(mime.clone())) {
            return mime;
        }
        let name = self.filename();
        let guessed = name.as_deref().and_then(type_of_extension);
        let guessed = guessed.or_else(|| type_of_extension(self.path.base));
        let guessed = guessed.and_then(|mime| HeaderValue::try_from(mime).ok());
        guessed.unwrap_or(const { HeaderValue::from_static(OCTET_STREAM) })
    }

    /// The file name from the request's path, or else the stored name.
    fn filename(&self) -> Option<Cow<'_, str>> {
        if let Some(name) = self.path.filename {
            return Some(Cow::Borrowed(name));
        }
        let stored = self.meta.name.as_ref().filter(|name| !name.is_empty());
        stored.map(|name| String::from_utf8_lossy(name))
    }

    /// Adds `Content-Disposition`. A value that a stored pair has set stays, unless it would keep
    /// `dl=true` from taking effect.
    fn add_disposition(&self, headers: &mut HeaderMap) {
        let is_download = self.query.is_true("dl");
        if let Some(stored) = headers.get(header::CONTENT_DISPOSITION)
            && (!is_download || stored.as_bytes().starts_with(b"attachment"))
        {
            return;
        }
        let stored_name = self.meta.name.as_deref().filter(|name| !name.is_empty());
        let text = match (self.path.filename.map(str::as_bytes).or(stored_name), is_download) {
            (Some(name), true) => disposition("attachment", name),
            (Some(name), false) => disposition("inline", name),
            (None, true) => "attachment".to_owned(),
            (None, false) => return,
        };
        if let Ok(value) = HeaderValue::try_from(text) {
            headers.insert(header::CONTENT_DISPOSITION, value);
        }
    }

    fn override_by_query(&self, headers: &mut HeaderMap) {
        if self.query.is_empty() {
            return;
        }
        for (parameter, name) in OVERRIDES {
            let value = self.query.value(parameter).filter(|value| !value.is_empty());
            if let Some(Ok(value)) = value.map(|value| HeaderValue::from_bytes(value.as_bytes())) {
                headers.insert(name, value);
            }
        }
    }
}

/// Whether browsers only display content of this type, and never execute it. A value with several
/// types is not harmless, because a browser may pick any of them.
fn is_harmless(content_type: &HeaderValue) -> bool {
    let text = content_type.to_str().ok().filter(|text| !text.contains(','));
    let essence = text.and_then(|text| text.split(';').next()).unwrap_or_default().trim();
    HARMLESS.iter().any(|known| known.eq_ignore_ascii_case(essence))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn headers(meta: &NeedleMeta, path: &str, query: &str) -> HeaderMap {
        let validators =
            Validators { etag: "\"3674085d\"", last_modified_secs: meta.last_modified_secs };
        let path = NeedlePath::parse(path).unwrap();
        HeaderInputs { meta, validators, path, query: Query::new(Some(query)) }.headers()
    }

    fn named(name: &str, mime: &str) -> NeedleMeta {
        NeedleMeta {
            name: Some(Bytes::copy_from_slice(name.as_bytes())),
            mime: Some(Bytes::copy_from_slice(mime.as_bytes())),
            ..NeedleMeta::default()
        }
    }

    #[track_caller]
    fn assert_header(headers: &HeaderMap, name: &str, value: &str) {
        assert_eq!(headers.get(name).map(|found| found.to_str().unwrap()), Some(value), "{name}");
    }

    #[test]
    fn a_needle_is_described_by_what_was_stored() {
        let mut meta = named("hello.txt", "text/plain");
        meta.last_modified_secs = Some(1_795_305_600);
        meta.pairs = Bytes::from_static(br#"{"X-Color":"red","Shape":"round one"}"#);
        let headers = headers(&meta, "/3,01637037d6", "");
        for (name, value) in [
            ("content-type", "text/plain"),
            ("content-disposition", "inline; filename=hello.txt"),
            ("last-modified", "Sun, 22 Nov 2026 00:00:00 GMT"),
            ("etag", "\"3674085d\""),
            ("accept-ranges", "bytes"),
            ("x-color", "red"),
            ("seaweed-shape", "round one"),
        ] {
            assert_header(&headers, name, value);
        }
        assert!(!headers.contains_key("content-security-policy"));
    }

    #[test]
    fn the_type_comes_from_upload_or_extension_and_is_never_guessed_from_bytes() {
        let type_of = |meta: &NeedleMeta, path: &str| {
            headers(meta, path, "")["content-type"].to_str().unwrap().to_owned()
        };
        let nothing = NeedleMeta::default();
        assert_eq!(type_of(&nothing, "/3,01637037d6"), OCTET_STREAM);
        assert_eq!(type_of(&nothing, "/3,01637037d6.png"), "image/png");
        assert_eq!(type_of(&nothing, "/3/01637037d6/a.png"), "image/png");
        assert_eq!(type_of(&named("a.png", ""), "/3,01637037d6"), "image/png");
        assert_eq!(type_of(&named("a.png", OCTET_STREAM), "/3,01637037d6"), "image/png");
        assert_eq!(type_of(&named("a.bin", ""), "/3,01637037d6"), OCTET_STREAM);
        assert_eq!(type_of(&nothing, "/3,01637037d6.txt"), "text/plain; charset=utf-8");
        assert_eq!(type_of(&named("a.png", "x/y"), "/3/01637037d6/a.gif"), "x/y");
    }

    #[test]
    fn names_are_bare_quoted_or_percent_encoded() {
        for (name, value) in [
            ("a.txt", "inline; filename=a.txt"),
            ("7,049450069d", "inline; filename=\"7,049450069d\""),
            ("a \"b\\.txt", "inline; filename=\"a \\\"b\\\\.txt\""),
            (
                "文件名 with space.jpg",
                "inline; filename=\"___ with space.jpg\"; \
                 filename*=utf-8''%E6%96%87%E4%BB%B6%E5%90%8D%20with%20space.jpg",
            ),
            ("a\r\nb", "inline; filename=a__b; filename*=utf-8''a%0D%0Ab"),
        ] {
            assert_eq!(disposition("inline", name.as_bytes()), value);
        }
        let meta = named("stored.txt", "");
        let asked = headers(&meta, "/3/01637037d6/asked.txt", "dl=true");
        assert_header(&asked, "content-disposition", "attachment; filename=asked.txt");
        let nameless = headers(&NeedleMeta::default(), "/3,01637037d6", "dl=1");
        assert_header(&nameless, "content-disposition", "attachment");
    }

    #[test]
    fn only_harmless_types_leave_the_sandbox_whoever_names_them() {
        let sandboxed = |mime: &str, query: &str| {
            let found = headers(&named("a", mime), "/3,01637037d6", query);
            found.get("content-security-policy").is_some_and(|policy| policy == "sandbox")
        };
        for mime in ["text/plain", "Text/Plain; charset=latin1", "image/png", OCTET_STREAM] {
            assert!(!sandboxed(mime, ""), "{mime}");
        }
        for mime in [
            "text/html; charset=utf-8",
            "image/svg+xml",
            "TEXT/HTML",
            "application/pdf",
            "text/xsl",
            "text/plain;x, text/html",
            "never/heard",
        ] {
            assert!(sandboxed(mime, ""), "{mime}");
            let query =
                format!("response-content-type={}", mime.replace(';', "%3B").replace(' ', "+"));
            assert!(sandboxed("text/plain", &query), "{query}");
        }
        let query = "response-cache-control=no-store";
        let found = headers(&named("a", "text/plain"), "/3,01637037d6", query);
        assert_header(&found, "cache-control", "no-store");
    }

    #[test]
    fn pairs_cannot_set_reserved_headers_and_stay_readable() {
        let mut meta = named("a.html", "text/html");
        let pairs =
            br#"{"Content-Length":"1","Set-Cookie":"a=b","Refresh":"0","X-Accel-Redirect":"/x",
            "X-Sendfile":"/x","X-File-Store":"chunked","Access-Control-Allow-Origin":"*","Etag":"y",
            "Content-Security-Policy":"none","Bad Name":"x","Bad":"a\nb","X-Good":"z",
            "Content-Disposition":"attachment"}"#;
        meta.pairs = Bytes::from_static(pairs);
        let found = headers(&meta, "/3,01637037d6", "");
        for held in ["content-length", "set-cookie", "refresh", "x-accel-redirect", "x-sendfile"] {
            assert!(!found.contains_key(held), "{held}");
            assert!(found.contains_key(format!("seaweed-{held}")), "{held}");
        }
        assert!(!found.contains_key("x-file-store") && !found.contains_key("seaweed-bad"));
        assert_header(&found, "content-security-policy", "sandbox");
        assert_header(&found, "etag", "\"3674085d\"");
        assert_header(&found, "x-good", "z");
        assert_header(&found, "content-disposition", "attachment");
        meta.pairs = Bytes::from_static(b"[1, 2");
        assert!(headers(&meta, "/3,01637037d6", "").contains_key("etag"));
    }
}
