//! XML request bodies: their size limit, and the normalization and errors that all of them share.

use dulse_s3_store::metadata::xml::Element;

use super::schema::Schema;
use crate::api::{
    context::Context,
    error_codes::ErrorCode,
    errors::{S3Error, S3Result, s3_error},
    request::{payload::Content, spelling::normalize_xml},
};

/// The maximum size of an XML body. Enough for a thousand keys to delete, or ten thousand parts.
pub(in crate::api) const MAX_XML_BYTES: u64 = 8 << 20;

/// Elements of S3 and MinIO that are refused as not implemented, instead of as malformed.
const UNIMPLEMENTED: &[&str] = &[
    "AllVersionsExpiration",
    "BlockedEncryptionTypes",
    "ChecksumMD5",
    "ChecksumSHA512",
    "ChecksumXXHASH128",
    "ChecksumXXHASH3",
    "ChecksumXXHASH64",
    "DefaultEventHold",
    "DelMarkerExpiration",
    "EventHold",
    "EventHoldDuration",
    "ExcludeFolders",
    "ExcludedPrefixes",
    "ExpiredObjectAllVersions",
];

/// The most memory that reading the body can take: its declared size, or else the limit. Fails if
/// the declared size exceeds the limit.
pub(in crate::api) fn expected_size(content: &Content) -> S3Result<u64> {
    Some(content.size.unwrap_or(MAX_XML_BYTES))
        .filter(|size| *size <= MAX_XML_BYTES)
        .ok_or_else(too_long)
}

/// Reads, parses and normalizes an XML body. `None` if the body is empty.
pub(in crate::api) async fn read(content: Content, max_bytes: u64) -> S3Result<Option<Element>> {
    let text = content.read(max_bytes).await?.ok_or_else(|| match max_bytes {
        MAX_XML_BYTES => too_long(),
        _ => s3_error!(IncompleteBody, "the XML body is longer than its declared length"),
    })?;
    if text.is_empty() {
        return Ok(None);
    }
    normalized(Element::parse_request(&text).map_err(malformed)?).map(Some)
}

pub(in crate::api) fn normalized(mut root: Element) -> S3Result<Element> {
    normalize_xml(&mut root).map_err(malformed)?;
    check_implemented(&root)?;
    Ok(root)
}

fn check_implemented(element: &Element) -> S3Result<()> {
    if UNIMPLEMENTED.contains(&&*element.name) {
        return Err(s3_error!(
            NotImplemented,
            "the XML element {} is not implemented",
            element.name
        ));
    }
    element.children.iter().try_for_each(check_implemented)
}

fn too_long() -> S3Error {
    s3_error!(MaxMessageLengthExceeded, "the XML body exceeds the limit of 8 MiB")
}

pub(in crate::api) fn malformed(cause: impl std::fmt::Display) -> S3Error {
    S3Error::labelled(ErrorCode::MalformedXML, "invalid XML body", cause)
}

/// The text of an element, which must have no children. Empty if the element is absent.
pub(in crate::api) fn text_of(element: Option<&Element>) -> S3Result<String> {
    match element {
        Some(it) if !it.children.is_empty() => {
            Err(malformed(format!("{} must contain only text", it.name)))
        }
        _ => Ok(element.map(|it| it.text.clone()).unwrap_or_default()),
    }
}

/// The request's XML body, validated against `schema`. An empty body is a MalformedXML error.
pub(in crate::api) fn document(cx: &Context, schema: &Schema) -> S3Result<Element> {
    schema.read(cx.document.as_ref().ok_or_else(|| malformed("it is empty"))?).map_err(malformed)
}

/// The request's XML body. An empty body is a MissingRequestBodyError, as some operations require.
pub(in crate::api) fn require_body(cx: &Context) -> S3Result<&Element> {
    let name = cx.operation.name;
    cx.document
        .as_ref()
        .ok_or_else(|| s3_error!(MissingRequestBodyError, "{name} requires an XML body"))
}

pub(in crate::api) fn required_document(cx: &Context, schema: &Schema) -> S3Result<Element> {
    schema.read(require_body(cx)?).map_err(malformed)
}

/// The value of an integer child element, which was validated when the body was read. `None` if it
/// is absent.
pub(in crate::api) fn integer(parent: &Element, name: &str) -> Option<i64> {
    parent.text_of(name)?.parse().ok()
}

/// Parses an ETag in an XML body, and returns it without its optional quotes.
pub(in crate::api) fn parse_etag(text: &str) -> Result<&str, String> {
    let quoted = text.strip_prefix("W/").unwrap_or(text).strip_prefix('"');
    match quoted.and_then(|rest| rest.strip_suffix('"')) {
        Some(etag) if etag.bytes().all(|byte| matches!(byte, b'\t' | b' '..=b'~')) => Ok(etag),
        Some(_) => Err("invalid ETag".to_owned()),
        None => Ok(text),
    }
}
