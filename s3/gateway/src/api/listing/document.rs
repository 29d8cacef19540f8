//! Writes the XML of a listing, with its elements in the order in which AWS sends them.

use axum::response::Response;
use http::HeaderValue;

use super::query::ListQuery;
use crate::api::{
    bucket::buckets::REGION,
    response::xml::{Xml, respond},
};

/// The XML of the entries and common prefixes on one page of a listing.
#[derive(Default)]
pub(super) struct Page {
    pub(super) entries: Xml,
    prefixes: Xml,
}

impl Page {
    pub(super) fn add_prefix(&mut self, prefix: &str) {
        self.prefixes.open("CommonPrefixes").text("Prefix", prefix).close("CommonPrefixes");
    }

    /// Builds the listing's response. `head` holds the leading elements, which differ between the
    /// kinds of listing.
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
        let mut response = respond(root, |xml| {
            xml.append(&head).append(&self.entries).append(&self.prefixes);
        });
        response.headers_mut().insert("x-amz-bucket-region", HeaderValue::from_static(REGION));
        response
    }
}
