//! The XML of responses that `s3s` does not know.

use std::fmt::Display;

use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use http::header;
use quick_xml::escape::partial_escape;

pub(crate) const XML_DECLARATION: &str = r#"<?xml version="1.0" encoding="UTF-8"?>"#;
pub(crate) const NAMESPACE: &str = "http://s3.amazonaws.com/doc/2006-03-01/";

/// An element with text.
pub(crate) fn element(name: &str, text: impl Display) -> String {
    let mut xml = String::new();
    push_element(&mut xml, name, &text.to_string());
    xml
}

pub(crate) fn push_element(xml: &mut String, name: &str, text: &str) {
    // Without an early exit, the compiler vectorizes this.
    let has_markup =
        text.bytes().fold(false, |seen, byte| seen | matches!(byte, b'<' | b'>' | b'&'));
    let text = if has_markup { partial_escape(text) } else { text.into() };
    xml.extend(["<", name, ">", &text, "</", name, ">"]);
}

pub(crate) fn optional(name: &str, text: Option<impl Display>) -> String {
    text.map(|text| element(name, text)).unwrap_or_default()
}

pub(crate) fn respond(root: &str) -> Response {
    respond_with_document([XML_DECLARATION, root].concat())
}

/// For a large document, which begins with [`XML_DECLARATION`] and is not copied.
pub(crate) fn respond_with_document(document: String) -> Response {
    ([(header::CONTENT_TYPE, "application/xml")], escape_controls(document.into())).into_response()
}

/// An XML parser reads a literal carriage return as a line feed.
pub(crate) fn escape_controls(xml: Bytes) -> Bytes {
    if xml.iter().fold(u8::MAX, |least, byte| least.min(*byte)) >= b' ' {
        return xml;
    }
    let mut escaped = Vec::with_capacity(xml.len());
    for byte in xml {
        match byte {
            ..b' ' => escaped.extend(format!("&#{byte};").bytes()),
            _ => escaped.push(byte),
        }
    }
    escaped.into()
}
