//! XML request bodies, read without loss.
//!
//! `s3s` drops CDATA sections, stray text and some unknown elements, which can turn a narrow filter into
//! one that matches a whole bucket. So it gets a normalized document, and what it kept is compared with that.

use std::collections::BTreeSet;

use s3s::{
    S3Error, S3Result, s3_error,
    xml::{DeserializeContent, Deserializer, SerializeContent, Serializer},
};

use super::{
    context::Context,
    request::{payload::Content, spelling::normalize_xml},
};
use crate::metadata::xml::Element;

/// The longest XML body: a thousand keys to delete, or ten thousand parts.
pub(super) const MAX_XML_BYTES: u64 = 8 << 20;

/// Elements of S3 and MinIO that `s3s` does not know, and would call malformed.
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

/// The most that reading the body can take.
pub(super) fn expected_size(content: &Content) -> S3Result<u64> {
    Some(content.size.unwrap_or(MAX_XML_BYTES))
        .filter(|size| *size <= MAX_XML_BYTES)
        .ok_or_else(too_long)
}

/// None for an empty body.
pub(super) async fn read(content: Content, max_bytes: u64) -> S3Result<Option<Element>> {
    let text = content.read(max_bytes).await?.ok_or_else(|| match max_bytes {
        MAX_XML_BYTES => too_long(),
        _ => s3_error!(IncompleteBody, "the XML body is longer than its declared length"),
    })?;
    if text.is_empty() {
        return Ok(None);
    }
    let mut root = Element::parse(&text).map_err(malformed)?;
    normalize_xml(&mut root).map_err(malformed)?;
    check_implemented(&root)?;
    Ok(Some(root))
}

pub(super) fn check_implemented(element: &Element) -> S3Result<()> {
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

pub(super) fn malformed(cause: impl std::fmt::Display) -> S3Error {
    s3_error!(MalformedXML, "invalid XML body: {cause}")
}

/// Empty for an absent element.
pub(super) fn text_of(element: Option<&Element>) -> S3Result<String> {
    match element {
        Some(it) if !it.children.is_empty() => {
            Err(malformed(format!("{} must contain only text", it.name)))
        }
        _ => Ok(element.map(|it| it.text.clone()).unwrap_or_default()),
    }
}

/// The document that `s3s` has parsed. Refused if the request had content that it lacks.
pub(super) fn document<T: SerializeContent>(cx: &Context, parsed: Option<T>) -> S3Result<T> {
    let (sent, document) =
        cx.document.as_ref().zip(parsed).ok_or_else(|| malformed("it is empty"))?;
    check_kept(sent, &document)?;
    Ok(document)
}

pub(super) fn check_kept(sent: &Element, document: &impl SerializeContent) -> S3Result<()> {
    let kept = Element::parse(to_xml(&sent.name, document)?.as_bytes()).map_err(malformed)?;
    match first_lost(sent, "", &paths_with_text(&kept)) {
        Some(path) => Err(malformed(format!("unexpected content in {path}"))),
        None => Ok(()),
    }
}

pub(super) fn from_xml<T>(root: &str, xml: &str) -> Result<T, String>
where
    T: for<'xml> DeserializeContent<'xml>,
{
    let parsed = Deserializer::new(xml.as_bytes()).named_element(root, T::deserialize_content);
    parsed.map_err(|error| error.to_string())
}

pub(super) fn to_xml(root: &str, content: &impl SerializeContent) -> S3Result<String> {
    let mut xml = Vec::new();
    let written = Serializer::new(&mut xml).content(root, content);
    written.map_err(|error| s3_error!(InternalError, "cannot serialize {root}: {error}"))?;
    String::from_utf8(xml)
        .map_err(|error| s3_error!(InternalError, "cannot serialize {root}: {error}"))
}

/// The first path with text that is not among `kept`.
fn first_lost(element: &Element, parent: &str, kept: &BTreeSet<String>) -> Option<String> {
    let path = format!("{parent}{}", element.name);
    if !element.text.trim().is_empty() && !kept.contains(&path) {
        return Some(path);
    }
    let parent = path + "/";
    element.children.iter().find_map(|child| first_lost(child, &parent, kept))
}

fn paths_with_text(element: &Element) -> BTreeSet<String> {
    let below = element.children.iter().flat_map(paths_with_text);
    let own = (!element.text.trim().is_empty()).then(|| element.name.clone());
    below.map(|path| format!("{}/{path}", element.name)).chain(own).collect()
}
