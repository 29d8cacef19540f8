//! Writes the XML of every response.
//!
//! Streaming parsers and regular expressions depend on AWS's order of elements, so callers keep to it.

use std::fmt::{Display, Write};

use axum::response::{IntoResponse, Response};
use dulse_s3_store::{metadata::rows::Checksums, protocol::timestamp::Timestamp};
use http::header;

pub(crate) const XML_DECLARATION: &str = r#"<?xml version="1.0" encoding="UTF-8"?>"#;
const NAMESPACE: &str = "http://s3.amazonaws.com/doc/2006-03-01/";

/// A builder for a sequence of XML elements. It escapes their text, but not their names.
#[derive(Default)]
pub struct Xml(String);

/// A response whose root element is in S3's namespace.
pub(crate) fn respond(root: &str, content: impl FnOnce(&mut Xml)) -> Response {
    respond_in(Some(NAMESPACE), root, content)
}

pub fn respond_in(namespace: Option<&str>, root: &str, content: impl FnOnce(&mut Xml)) -> Response {
    let mut xml = Xml(XML_DECLARATION.to_owned());
    xml.open_with(root, namespace.map(|namespace| ("xmlns", namespace)));
    content(&mut xml);
    xml.close(root);
    ([(header::CONTENT_TYPE, "application/xml")], xml.0).into_response()
}

impl Xml {
    /// Reserves space for a large document, which would otherwise be copied as it grows.
    pub(crate) fn reserve(&mut self, bytes: usize) {
        self.0.reserve(bytes);
    }

    pub(crate) fn into_text(self) -> String {
        self.0
    }

    pub fn append(&mut self, elements: &Self) -> &mut Self {
        self.push([&elements.0])
    }

    pub fn open(&mut self, name: &str) -> &mut Self {
        self.push(["<", name, ">"])
    }

    /// Writes a start tag with attributes, whose values must not need escaping.
    pub(crate) fn open_with<'a>(
        &mut self,
        name: &str,
        attributes: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) -> &mut Self {
        self.push(["<", name]);
        for (name, value) in attributes {
            self.push([" ", name, "=\"", value, "\""]);
        }
        self.push([">"])
    }

    pub fn close(&mut self, name: &str) -> &mut Self {
        self.push(["</", name, ">"])
    }

    pub fn text(&mut self, name: &str, text: &str) -> &mut Self {
        self.open(name).escape(text).close(name)
    }

    pub fn optional(&mut self, name: &str, text: Option<impl AsRef<str>>) -> &mut Self {
        match text {
            Some(text) => self.text(name, text.as_ref()),
            None => self,
        }
    }

    /// Writes an element whose value needs no escaping, such as a number.
    pub fn value(&mut self, name: &str, value: impl Display) -> &mut Self {
        self.open(name).display(value).close(name)
    }

    pub(crate) fn optional_value(&mut self, name: &str, value: Option<impl Display>) -> &mut Self {
        match value {
            Some(value) => self.value(name, value),
            None => self,
        }
    }

    /// Writes a time element in whole seconds, like the `Last-Modified` header. Otherwise a
    /// downloaded file would seem older than the listing says.
    pub fn time(&mut self, name: &str, ms: u64) -> &mut Self {
        self.value(name, Timestamp::in_whole_seconds(ms))
    }

    pub(crate) fn etag(&mut self, etag: &str) -> &mut Self {
        self.push(["<ETag>\""]).escape(etag).push(["\"</ETag>"])
    }

    pub(crate) fn checksums(&mut self, checksums: &Checksums) -> &mut Self {
        for (algorithm, value) in checksums {
            self.text(&["Checksum", algorithm].concat(), value);
        }
        self
    }

    /// Writes an element such as `Owner` or `Initiator`, with the user's name as both ID and
    /// display name.
    pub fn user(&mut self, name: &str, user: &str) -> &mut Self {
        self.open(name).text("ID", user).text("DisplayName", user).close(name)
    }

    pub(crate) fn storage_class(&mut self) -> &mut Self {
        self.push(["<StorageClass>STANDARD</StorageClass>"])
    }

    fn push<const N: usize>(&mut self, markup: [&str; N]) -> &mut Self {
        self.0.extend(markup);
        self
    }

    fn display(&mut self, value: impl Display) -> &mut Self {
        // Writing to a string cannot fail.
        let _ = write!(self.0, "{value}");
        self
    }

    /// Appends escaped text. Control characters are escaped too, because a parser reads a literal
    /// carriage return as a line feed.
    pub fn escape(&mut self, text: &str) -> &mut Self {
        // Without an early exit, the compiler vectorizes this.
        let is_special = |byte| matches!(byte, ..b' ' | b'<' | b'>' | b'&');
        if !text.bytes().fold(false, |seen, byte| seen | is_special(byte)) {
            return self.push([text]);
        }
        // Special bytes are ASCII, so they lie on character boundaries.
        let mut copied = 0;
        for (at, byte) in text.bytes().enumerate().filter(|(_, byte)| is_special(*byte)) {
            self.push([&text[copied..at]]);
            copied = at + 1;
            match byte {
                b'<' => self.push(["&lt;"]),
                b'>' => self.push(["&gt;"]),
                b'&' => self.push(["&amp;"]),
                _ => self.display(format_args!("&#{byte};")),
            };
        }
        self.push([&text[copied..]])
    }
}

#[cfg(test)]
mod tests {
    use dulse_s3_store::metadata::xml::Element;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn fuzz_written_text_is_read_unchanged(text in "[ <>&/\"'\\]\r\n\t\u{1}\u{feff}aé]{0,12}|\\PC{0,8}") {
            let mut xml = Xml::default();
            xml.text("Key", &text);
            prop_assert!(!xml.0.contains('\r'));
            prop_assert_eq!(Element::parse(xml.0.as_bytes()), Ok(Element::leaf("Key", &text)));
        }
    }
}
