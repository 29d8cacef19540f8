//! The headers of tus. Pure.

use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, header, request::Parts};
use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use dulse_shared::{
    form::{FileInfo, disposition, excerpt},
    wire::{Code, Problem},
};

pub(super) const RESUMABLE: HeaderName = HeaderName::from_static("tus-resumable");
pub(super) const OFFSET: HeaderName = HeaderName::from_static("upload-offset");
pub(super) const LENGTH: HeaderName = HeaderName::from_static("upload-length");
pub(super) const METHOD_OVERRIDE: HeaderName = HeaderName::from_static("x-http-method-override");
pub(super) const VERSION: HeaderValue = HeaderValue::from_static("1.0.0");
pub(super) const PATCH_TYPE: &str = "application/offset+octet-stream";
/// The headers that ask for what this server lacks, each with the option of tus-js-client that sends it.
const UNSUPPORTED: [(&str, &str); 4] = [
    ("upload-concat", "parallelUploads"),
    ("upload-defer-length", "uploadLengthDeferred"),
    ("upload-checksum", "checksums"),
    ("content-encoding", "compression"),
];

pub(in crate::http) fn is_tus(request: &Parts) -> bool {
    request.headers.contains_key(RESUMABLE) || request.method == Method::PATCH
}

/// Adds what every response of tus has, also an error.
pub(in crate::http) fn add_headers(request: &Parts, response: &mut HeaderMap) {
    if is_tus(request) || request.method == Method::OPTIONS {
        response.insert(RESUMABLE, VERSION);
        response.insert("tus-version", VERSION);
        response.insert("tus-extension", HeaderValue::from_static("creation"));
        response.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    }
}

pub(super) fn refuse_extensions(headers: &HeaderMap) -> Result<(), Problem> {
    match UNSUPPORTED.iter().find(|(name, _)| headers.contains_key(*name)) {
        Some((name, option)) => {
            Err(invalid(format!("{name} is not supported: upload without {option}")))
        }
        None => Ok(()),
    }
}

/// The value of a header that counts bytes.
pub(super) fn byte_count(headers: &HeaderMap, name: &HeaderName) -> Result<u64, Problem> {
    let mut values = headers.get_all(name).iter().map(HeaderValue::as_bytes);
    let digits =
        values.next().filter(|it| it.iter().all(u8::is_ascii_digit) && values.next().is_none());
    let count = digits.and_then(|digits| str::from_utf8(digits).ok()?.parse().ok());
    count.ok_or_else(|| invalid(format!("the header {name} must be one number of bytes")))
}

/// The file's name and type, from the keys `filename` and `filetype` of `Upload-Metadata`. Clients send
/// other keys by themselves, which are not stored.
pub(super) fn file_info(headers: &HeaderMap) -> Result<FileInfo, Problem> {
    let mut described = HeaderMap::new();
    let lines = headers.get_all("upload-metadata").iter();
    for pair in lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b',')) {
        let mut words = pair.trim_ascii().splitn(2, |byte| *byte == b' ');
        let key = words.next().unwrap_or_default();
        let unusable =
            || invalid(format!("invalid or repeated {} in Upload-Metadata", excerpt(key)));
        let value = BASE64.decode(words.next().unwrap_or_default());
        let (name, value) = match key {
            b"filename" => {
                let named = disposition("attachment", &value.map_err(|_| unusable())?);
                (header::CONTENT_DISPOSITION, named.into_bytes())
            }
            b"filetype" => (header::CONTENT_TYPE, value.map_err(|_| unusable())?),
            _ => continue,
        };
        if described.insert(name, HeaderValue::try_from(value).map_err(|_| unusable())?).is_some() {
            return Err(unusable());
        }
    }
    FileInfo::of_body(&described, "")
}

pub(super) fn invalid(text: impl Into<String>) -> Problem {
    Problem::new(Code::BadRequest, text)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn with(name: &'static str, value: &str) -> HeaderMap {
        HeaderMap::from_iter([(HeaderName::from_static(name), value.parse().unwrap())])
    }

    proptest! {
        #[test]
        fn fuzz_tus_metadata_is_stored_as_sent_or_refused(
            name in "[a-zé\"%;=. -]{0,12}[a-z]",
            junk in "((filename|filetype|name|is_secret) ?|[a-zA-Z=, ]){0,6}",
        ) {
            let sent = format!("filename {},filetype {}", BASE64.encode(&name), BASE64.encode("a/b"));
            let info = file_info(&with("upload-metadata", &sent)).unwrap();
            prop_assert_eq!((&info.name[..], &info.mime[..]), (name.as_bytes(), &b"a/b"[..]));
            if let Ok(other) = file_info(&with("upload-metadata", &format!("{sent},{junk}"))) {
                prop_assert_eq!((other.name, other.mime), (info.name, info.mime));
            }
        }

        #[test]
        fn fuzz_tus_byte_counts_are_plain_numbers(text in "[0-9]{0,22}|[0-9+x, -]{0,5}") {
            let expected = text.parse::<u64>().ok().filter(|_| !text.starts_with('+'));
            prop_assert_eq!(byte_count(&with("upload-length", &text), &LENGTH).ok(), expected);
        }
    }
}
