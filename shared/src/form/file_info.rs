//! Reads a file's metadata from the headers of an upload, or of a form's part. Pure.
//!
//! A header is honoured, or refused with a message that names it. The result fits a needle.

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use bytes::Bytes;
use http::{HeaderMap, HeaderValue};

use super::{Parameters, base_name, excerpt};
use crate::wire::{Code, Problem};

/// The default content type.
pub const OCTET_STREAM: &str = "application/octet-stream";
/// The maximum length of a file's name and of its type, which is what a needle can store.
const MAX_TEXT_BYTES: usize = 255;
/// The content codings that leave the bytes unchanged. Java clients often give their charset as the
/// coding.
const IDENTITY_CODINGS: [&str; 8] =
    ["", "identity", "none", "binary", "7bit", "8bit", "utf-8", "utf8"];

/// The metadata of an uploaded file, taken from its headers.
#[derive(Debug)]
pub struct FileInfo {
    /// The file name without a path, which may not be UTF-8. Empty if there is none.
    pub name: Bytes,
    /// The content type to store. Empty if there is none.
    pub mime: Bytes,
    pub is_gzipped: bool,
    /// The MD5 that the client says the file has.
    pub content_md5: Option<String>,
}

impl FileInfo {
    /// Reads the metadata of a raw upload from the request's headers. `base` is the name to use if
    /// they give none.
    pub fn of_body(request: &HeaderMap, base: &str) -> Result<Self, Problem> {
        check_whole(request)?;
        let disposition = Parameters::parse(single(request, "Content-Disposition")?);
        let file_name = file_name(&disposition)?;
        let names = [&file_name, disposition.value("name").unwrap_or_default(), base.as_bytes()];
        let name = names.into_iter().find(|name| !name.is_empty()).unwrap_or_default();
        Self::new(request, name, content_type(request))
    }

    /// Reads the metadata of the file in a form, from the headers of its part and of the request.
    pub fn of_part(part: &HeaderMap, request: &HeaderMap) -> Result<Self, Problem> {
        let name = file_name(&Parameters::parse(single(part, "Content-Disposition")?))?;
        // Ignore `application/octet-stream`: clients declare it for every file, so the extension
        // says more.
        let declared = Some(content_type(part)).filter(|kind| *kind != OCTET_STREAM.as_bytes());
        let mut info = Self::new(part, &name, declared.unwrap_or_default())?;
        if let Some(of_request) = content_md5(request)? {
            if info.content_md5.is_some_and(|of_part| of_part != of_request) {
                let text = "the request and its file have different Content-MD5 headers; nothing \
                            was stored: both must be the MD5 of the file";
                return Err(Problem::new(Code::Md5Mismatch, text));
            }
            info.content_md5 = Some(of_request);
        }
        Ok(info)
    }

    fn new(headers: &HeaderMap, path: &[u8], declared_type: &[u8]) -> Result<Self, Problem> {
        let name = base_name(path);
        check_len("file name", name, MAX_TEXT_BYTES)?;
        check_len("Content-Type", declared_type, MAX_TEXT_BYTES)?;
        if let Some(coding) = codings(headers, "Content-Transfer-Encoding").next() {
            let why = format!("{coding:?} is not supported: send the file's bytes unencoded");
            return Err(invalid("Content-Transfer-Encoding", &why));
        }
        let mime = match declared_type {
            [] => type_of_extension(&String::from_utf8_lossy(name)).unwrap_or_default().into(),
            declared => Bytes::copy_from_slice(declared),
        };
        Ok(Self {
            name: Bytes::copy_from_slice(name),
            mime,
            is_gzipped: is_gzipped(headers)?,
            content_md5: content_md5(headers)?,
        })
    }
}

/// Whether a stored content type says nothing about its file, so that the file's name decides.
pub fn is_generic_type(stored: &[u8]) -> bool {
    stored.is_empty() || stored.starts_with(OCTET_STREAM.as_bytes())
}

/// The content type for a file name's extension. `None` if there is no extension, or it maps to no
/// specific type. Text is declared as UTF-8, or browsers would assume a legacy encoding.
pub fn type_of_extension(name: &str) -> Option<String> {
    let (_, extension) = name.rsplit_once('.')?;
    let mime = mime_guess::from_ext(extension).first_raw().filter(|mime| *mime != OCTET_STREAM)?;
    let charset = if mime.starts_with("text/") { "; charset=utf-8" } else { "" };
    Some([mime, charset].concat())
}

/// Fails unless `digest`, the MD5 of a file, is the `Content-MD5` that the client has sent.
pub fn check_md5(digest: &[u8], expected: &str) -> Result<(), Problem> {
    let found = BASE64.encode(digest);
    if found == expected.trim() {
        return Ok(());
    }
    let text = format!(
        "Content-MD5 did not match md5 of the data: expected {expected}, computed {found}; nothing \
         was stored"
    );
    Err(Problem::new(Code::Md5Mismatch, text))
}

/// Checks the request headers of a form, before its body is read.
pub(super) fn check_form(request: &HeaderMap) -> Result<(), Problem> {
    if is_gzipped(request)? {
        let why = "a whole form cannot be compressed: set the header on the file's part";
        return Err(invalid("Content-Encoding", why));
    }
    check_whole(request)
}

/// The value of `Content-Type`, or an empty slice if the header is missing.
pub(super) fn content_type(headers: &HeaderMap) -> &[u8] {
    headers.get("content-type").map_or(&[], HeaderValue::as_bytes)
}

/// Whether the `Content-Type`, apart from its parameters, is `wanted`.
pub(super) fn has_type(headers: &HeaderMap, wanted: &str) -> bool {
    let essence = content_type(headers).split(|byte| *byte == b';').next().unwrap_or_default();
    essence.trim_ascii().eq_ignore_ascii_case(wanted.as_bytes())
}

/// The value of a single-valued header, or an empty slice if it is missing. Fails if it is repeated
/// with different values.
pub(super) fn single<'a>(headers: &'a HeaderMap, name: &str) -> Result<&'a [u8], Problem> {
    let mut values = headers.get_all(name).into_iter().map(HeaderValue::as_bytes);
    let first = values.next().unwrap_or_default();
    if values.any(|other| other != first) {
        return Err(invalid(name, "it is repeated with different values"));
    }
    Ok(first)
}

fn content_md5(headers: &HeaderMap) -> Result<Option<String>, Problem> {
    let value = single(headers, "Content-MD5")?;
    Ok((!value.is_empty()).then(|| excerpt(value)))
}

/// The codings in a header that change the bytes, in lower case.
fn codings<'a>(headers: &'a HeaderMap, name: &str) -> impl Iterator<Item = String> + use<'a> {
    let values = headers.get_all(name).into_iter();
    values
        .flat_map(|value| value.as_bytes().split(|byte| *byte == b','))
        .map(|coding| excerpt(coding.trim_ascii()).to_ascii_lowercase())
        .filter(|coding| !IDENTITY_CODINGS.contains(&coding.as_str()))
}

fn is_gzipped(headers: &HeaderMap) -> Result<bool, Problem> {
    let codings: Vec<_> = codings(headers, "Content-Encoding").take(2).collect();
    match codings.join(", ").as_str() {
        "" => Ok(false),
        "gzip" | "x-gzip" => Ok(true),
        other => {
            let why = format!(
                "{other:?} is not supported: use gzip, or omit the header to store the bytes as \
                 they are"
            );
            Err(invalid("Content-Encoding", &why))
        }
    }
}

/// Fails if `Content-Range` covers less than the whole file, because one piece of a resumable
/// upload would replace the whole file.
fn check_whole(request: &HeaderMap) -> Result<(), Problem> {
    let range = excerpt(single(request, "Content-Range")?);
    let is_whole = || {
        let (last, total) = range.strip_prefix("bytes 0-")?.split_once('/')?;
        Some(last.parse::<i64>().ok()?.checked_add(1)? == total.parse::<i64>().ok()?)
    };
    if range.is_empty() || is_whole() == Some(true) {
        return Ok(());
    }
    let why = format!("{range:?} is not the whole file: send it whole, or use a chunk manifest");
    Err(invalid("Content-Range", &why))
}

fn check_len(what: &str, value: &[u8], limit: usize) -> Result<(), Problem> {
    if value.len() <= limit {
        return Ok(());
    }
    Err(invalid(what, &format!("it has {} bytes, and the limit is {limit}", value.len())))
}

pub(super) fn invalid(what: &str, why: &str) -> Problem {
    Problem::new(Code::BadRequest, format!("invalid {what}: {why}; nothing was stored"))
}

fn file_name(disposition: &Parameters<'_>) -> Result<Vec<u8>, Problem> {
    disposition.file_name().map_err(|cause| invalid("Content-Disposition", &cause.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(lines: &[(&str, &[u8])]) -> HeaderMap {
        let parse = |(name, value): &(&str, &[u8])| {
            (name.parse().unwrap(), HeaderValue::from_bytes(value).unwrap())
        };
        lines.iter().map(parse).collect()
    }

    #[test]
    fn a_specific_declared_content_type_overrides_the_extension() {
        for (declared, name, of_part, of_body) in [
            ("text/csv", "a.txt", "text/csv", "text/csv"),
            (OCTET_STREAM, "a.png", "image/png", OCTET_STREAM),
            (OCTET_STREAM, "a.bin", "", OCTET_STREAM),
            ("", "a.png", "image/png", "image/png"),
            ("", "a", "", ""),
        ] {
            let disposition = format!("form-data; filename={name}");
            let headers = headers(&[
                ("content-type", declared.as_bytes()),
                ("content-disposition", disposition.as_bytes()),
            ]);
            assert_eq!(FileInfo::of_part(&headers, &HeaderMap::new()).unwrap().mime, of_part);
            assert_eq!(FileInfo::of_body(&headers, "").unwrap().mime, of_body);
        }
    }

    #[test]
    fn a_body_is_named_after_its_file_or_field_or_path() {
        let longest = "x".repeat(MAX_TEXT_BYTES);
        for (disposition, name) in [
            ("form-data; name=field; filename=a", "a"),
            ("form-data; name=field", "field"),
            ("attachment", "base"),
            (&format!("filename=dir/{longest}"), &longest),
        ] {
            let headers = headers(&[("content-disposition", disposition.as_bytes())]);
            assert_eq!(FileInfo::of_body(&headers, "base").unwrap().name, name);
        }
    }
}
