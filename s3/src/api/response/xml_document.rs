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
    format!("<{name}>{}</{name}>", partial_escape(text.to_string()))
}

pub(crate) fn optional(name: &str, text: Option<impl Display>) -> String {
    text.map(|text| element(name, text)).unwrap_or_default()
}

pub(crate) fn respond(root: &str) -> Response {
    let body = escape_controls([XML_DECLARATION, root].concat().into());
    ([(header::CONTENT_TYPE, "application/xml")], body).into_response()
}

/// An XML parser reads a literal carriage return as a line feed.
pub(crate) fn escape_controls(xml: Bytes) -> Bytes {
    if xml.iter().all(|byte| *byte >= b' ') {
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
