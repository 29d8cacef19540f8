//! XML request bodies, read without loss.
//!
//! `s3s` drops CDATA sections, stray text and some unknown elements, which can turn a narrow filter into
//! one that matches a whole bucket. A body cannot be rewritten before its signature is verified, so it is
//! recorded as `s3s` reads it and parsed again afterwards.

use std::{collections::BTreeSet, sync::Arc};

use axum::{body::Body, extract::Request};
use http::Method;
use http_body_util::BodyExt;
use parking_lot::Mutex;
use s3s::{
    S3Request, S3Result, s3_error,
    xml::{DeserializeContent, Deserializer, SerializeContent, Serializer},
};

use super::{chunked, query};
use crate::metadata::xml::Element;

/// The longest XML body: a thousand keys to delete, or ten thousand parts.
pub(super) const MAX_XML_BYTES: usize = 8 << 20;

/// The body so far. Recording stops once it is longer than [`MAX_XML_BYTES`].
#[derive(Clone, Default)]
struct Recording(Arc<Mutex<Vec<u8>>>);

/// Records the body of a request to a subresource that takes XML.
pub(super) fn record(mut request: Request) -> Request {
    let subresources: &[&str] = match *request.method() {
        Method::POST => &["delete", "uploadId"],
        Method::PUT => &[
            "cors",
            "legal-hold",
            "lifecycle",
            "object-lock",
            "retention",
            "tagging",
            "versioning",
        ],
        _ => return request,
    };
    let query = request.uri().query().unwrap_or_default();
    if !query::parameters(query).any(|(name, _)| subresources.contains(&&*name)) {
        return request;
    }
    let recording = Recording::default();
    request.extensions_mut().insert(recording.clone());
    request.map(|body| {
        Body::new(body.map_frame(move |frame| {
            let mut recorded = recording.0.lock();
            if let Some(data) = frame.data_ref().filter(|_| recorded.len() <= MAX_XML_BYTES) {
                recorded.extend_from_slice(data);
            }
            frame
        }))
    })
}

/// The request's document. Refused if it has content that `T` cannot hold.
pub(super) fn document<T, I>(request: &S3Request<I>) -> S3Result<T>
where
    T: SerializeContent + for<'xml> DeserializeContent<'xml>,
{
    let malformed = |cause: String| s3_error!(MalformedXML, "invalid XML body: {cause}");
    let sent = Element::parse(&recorded(request)?).map_err(malformed)?;
    let document = from_xml(&sent.name, &sent.to_xml()).map_err(malformed)?;
    let kept = Element::parse(to_xml(&sent.name, &document)?.as_bytes()).map_err(malformed)?;
    match paths_with_text(&sent).difference(&paths_with_text(&kept)).next() {
        Some(path) => Err(malformed(format!("unexpected content in {path}"))),
        None => Ok(document),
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
    written.map_err(|error| s3_error!(error, InternalError))?;
    String::from_utf8(xml).map_err(|error| s3_error!(error, InternalError))
}

fn recorded<I>(request: &S3Request<I>) -> S3Result<Vec<u8>> {
    let recording = request.extensions.get::<Recording>();
    let body = recording.map(|body| std::mem::take(&mut *body.0.lock())).unwrap_or_default();
    if body.len() > MAX_XML_BYTES {
        return Err(s3_error!(MaxMessageLengthExceeded, "an XML body must not exceed 8 MiB"));
    }
    if !chunked::is_chunked(&request.headers) {
        return Ok(body);
    }
    chunked::payload(&body).ok_or_else(|| s3_error!(IncompleteBody, "invalid aws-chunked body"))
}

fn paths_with_text(element: &Element) -> BTreeSet<String> {
    let below = element.children.iter().flat_map(paths_with_text);
    let own = (!element.text.trim().is_empty()).then(|| element.name.clone());
    below.map(|path| format!("{}/{path}", element.name)).chain(own).collect()
}
