//! Writes the XML of a listing, with its elements in the order in which AWS sends them.

use std::fmt::{Display, Write};

use axum::response::Response;
use http::HeaderValue;
use quick_xml::escape::escape;
use time::{Duration, OffsetDateTime};

use super::query::ListQuery;
use crate::api::{
    buckets::REGION,
    response::xml_document::{NAMESPACE, respond},
};

/// A sequence of elements.
#[derive(Default)]
pub(super) struct Xml(String);

impl Xml {
    /// Appends elements whose text is already escaped.
    pub(super) fn raw(&mut self, xml: &str) -> &mut Self {
        self.0 += xml;
        self
    }

    pub(super) fn open(&mut self, name: &str) -> &mut Self {
        self.raw("<").raw(name).raw(">")
    }

    pub(super) fn close(&mut self, name: &str) -> &mut Self {
        self.raw("</").raw(name).raw(">")
    }

    pub(super) fn text(&mut self, name: &str, text: &str) -> &mut Self {
        self.open(name).raw(&escape(text)).close(name)
    }

    pub(super) fn optional(&mut self, name: &str, text: Option<impl AsRef<str>>) -> &mut Self {
        match text {
            Some(text) => self.text(name, text.as_ref()),
            None => self,
        }
    }

    /// For a value that needs no escaping, such as a number.
    pub(super) fn value(&mut self, name: &str, value: impl Display) -> &mut Self {
        self.open(name);
        // Writing to a string cannot fail.
        let _ = write!(self.0, "{value}");
        self.close(name)
    }

    /// In whole seconds, as in headers: otherwise a downloaded copy seems older than the listing says.
    pub(super) fn time(&mut self, name: &str, ms: u64) -> &mut Self {
        let since_epoch = Duration::seconds((ms / 1_000).cast_signed());
        let time = OffsetDateTime::UNIX_EPOCH.saturating_add(since_epoch);
        let (hour, minute, second) = time.to_hms();
        self.value(name, format_args!("{}T{hour:02}:{minute:02}:{second:02}.000Z", time.date()))
    }

    pub(super) fn etag(&mut self, etag: &str) -> &mut Self {
        self.open("ETag").raw("\"").raw(&escape(etag)).raw("\"").close("ETag")
    }

    /// An owner or an initiator.
    pub(super) fn user(&mut self, name: &str, user: &str) -> &mut Self {
        self.open(name).text("ID", user).text("DisplayName", user).close(name)
    }

    pub(super) fn storage_class(&mut self) -> &mut Self {
        self.raw("<StorageClass>STANDARD</StorageClass>")
    }
}

/// What one page lists.
#[derive(Default)]
pub(super) struct Page {
    pub(super) entries: Xml,
    prefixes: Xml,
}

impl Page {
    pub(super) fn add_prefix(&mut self, prefix: &str) {
        self.prefixes.open("CommonPrefixes").text("Prefix", prefix).close("CommonPrefixes");
    }

    /// `head` has the elements that differ between the listings.
    pub(super) fn respond(
        self,
        root: &str,
        mut head: Xml,
        query: &ListQuery<'_>,
        is_truncated: bool,
    ) -> Response {
        head.optional("Delimiter", query.delimiter.map(|text| query.encode(text)))
            .optional("EncodingType", query.is_encoded.then_some("url"))
            .value("IsTruncated", is_truncated);
        let Self { entries: Xml(entries), prefixes: Xml(prefixes) } = self;
        let mut response = respond(&format!(
            "<{root} xmlns=\"{NAMESPACE}\">{}{entries}{prefixes}</{root}>",
            head.0
        ));
        response.headers_mut().insert("x-amz-bucket-region", HeaderValue::from_static(REGION));
        response
    }
}
