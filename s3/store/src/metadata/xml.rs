//! Parses XML, such as bucket settings and request bodies, into plain trees without losing any
//! text.

use quick_xml::{
    Reader,
    escape::{escape, resolve_xml_entity},
    events::{BytesDecl, BytesRef, BytesStart, Event},
};

/// The maximum nesting depth of a document. S3's deepest document has six levels.
const MAX_DEPTH: usize = 16;
/// The maximum number of elements in a document, which is enough for 10,000 parts with all their
/// checksums.
const MAX_ELEMENTS: usize = 200_000;
const MAX_NAME_BYTES: usize = 64;

/// An XML element, without its attributes.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Element {
    pub name: String,
    /// All text directly inside the element, with references and CDATA sections resolved.
    pub text: String,
    pub children: Vec<Element>,
}

impl Element {
    pub fn leaf(name: &str, text: &str) -> Self {
        Self { name: name.to_owned(), text: text.to_owned(), children: Vec::new() }
    }

    pub fn parent(name: &str, children: impl IntoIterator<Item = Self>) -> Self {
        Self { children: children.into_iter().collect(), ..Self::leaf(name, "") }
    }

    /// Parses a document that is stored or that another server sent, and returns its root element.
    pub fn parse(document: &[u8]) -> Result<Self, String> {
        Self::read(document, |_| Ok(()))
    }

    /// Parses a client's document, and returns its root element. Anything meaningful that the tree
    /// would lose, such as most attributes, is an error.
    pub fn parse_request(document: &[u8]) -> Result<Self, String> {
        if str::from_utf8(document).is_err() || document.contains(&0) {
            return Err(
                "it is not UTF-8 text: convert it from UTF-16 or another encoding".to_owned()
            );
        }
        Self::read(document, |event| match event {
            Event::Start(start) => check_attributes(start),
            // Clients often declare another encoding for ASCII, which reads the same.
            Event::Decl(declaration) if !document.is_ascii() => check_encoding(declaration),
            // An inline document type definition can give attributes to elements.
            Event::DocType(definition) if definition.contains('[') => {
                Err("a document type definition is not supported".to_owned())
            }
            _ => Ok(()),
        })
    }

    fn read(
        document: &[u8],
        check: impl Fn(&Event<'_>) -> Result<(), String>,
    ) -> Result<Self, String> {
        let mut reader = Reader::from_reader(document);
        reader.config_mut().expand_empty_elements = true;
        let mut ancestors = Vec::new();
        let mut current = Self::default();
        let mut count = 0;
        loop {
            let event = reader.read_event().map_err(|error| error.to_string())?;
            check(&event)?;
            match event {
                Event::Start(start) => {
                    count += 1;
                    if ancestors.len() == MAX_DEPTH || count > MAX_ELEMENTS {
                        return Err(format!(
                            "the XML document exceeds the limit of {MAX_DEPTH} nesting levels or \
                             {MAX_ELEMENTS} elements"
                        ));
                    }
                    let name = start.name().0.to_owned();
                    if name.len() > MAX_NAME_BYTES {
                        return Err(format!("an XML element name exceeds {MAX_NAME_BYTES} bytes"));
                    }
                    ancestors
                        .push(std::mem::replace(&mut current, Self { name, ..Self::default() }));
                }
                Event::End(_) => {
                    let parent = ancestors.pop().ok_or("unexpected end tag")?;
                    let child = std::mem::replace(&mut current, parent);
                    current.children.push(child);
                }
                Event::Text(text) => current.text += &text,
                Event::CData(text) => current.text += &text,
                Event::GeneralRef(reference) => current.text += &resolve(&reference)?,
                Event::Eof if ancestors.is_empty() => {
                    let has_text = !current.text.trim().is_empty();
                    let root =
                        current.children.pop().filter(|_| current.children.is_empty() && !has_text);
                    return root
                        .ok_or_else(|| "a document must have exactly one root element".to_owned());
                }
                Event::Eof => return Err("the document is incomplete".to_owned()),
                _ => {}
            }
        }
    }

    pub fn child(&self, name: &str) -> Option<&Self> {
        self.children.iter().find(|child| child.name == name)
    }

    pub fn children_named<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a Self> {
        self.children.iter().filter(move |child| child.name == name)
    }

    /// Whether this element or any descendant contains text other than white space.
    pub fn has_text(&self) -> bool {
        !self.text.trim().is_empty() || self.children.iter().any(Self::has_text)
    }

    pub fn text_of(&self, name: &str) -> Option<&str> {
        self.child(name).map(|child| &*child.text)
    }

    /// Parses the text of the child element with this name, if there is one.
    pub fn value<T: std::str::FromStr>(&self, name: &str) -> Result<Option<T>, String> {
        self.text_of(name)
            .map(|text| text.parse().map_err(|_| format!("invalid {name}")))
            .transpose()
    }

    /// Fails if the element contains text, a repeated child, or a child that is not among `names`.
    pub fn check_children(&self, names: &[&str]) -> Result<(), String> {
        let known = names.iter().filter(|name| self.child(name).is_some()).count();
        if known == self.children.len() && self.text.trim().is_empty() {
            Ok(())
        } else {
            Err(format!(
                "the XML element {} can only contain {}, once each",
                self.name,
                names.join(", ")
            ))
        }
    }

    /// Returns the keys and values of this element's children, which are `Tag` elements.
    pub fn tags(&self) -> Result<Vec<(&str, &str)>, String> {
        let pairs = self.children.iter().map(|tag| {
            tag.check_children(&["Key", "Value"])?;
            Ok((tag.text_of("Key").unwrap_or_default(), tag.text_of("Value").unwrap_or_default()))
        });
        pairs.collect()
    }

    /// Returns the keys and values of the tags in a `Tagging` document.
    pub fn tag_set(&self) -> Result<Vec<(&str, &str)>, String> {
        self.child("TagSet").map_or(Ok(Vec::new()), Self::tags)
    }

    /// Serializes the element as XML, with only tags and escaped text.
    pub fn to_xml(&self) -> String {
        let children: String = self.children.iter().map(Self::to_xml).collect();
        format!("<{0}>{1}{children}</{0}>", self.name, escape(&self.text))
    }
}

/// Whether XML 1.0 can represent every character of `text`.
pub fn fits_xml(text: &str) -> bool {
    text.chars().all(|char| matches!(char, '\t' | '\n' | '\r' | ' '..='\u{fffd}' | '\u{10000}'..))
}

fn check_encoding(declaration: &BytesDecl<'_>) -> Result<(), String> {
    let is_utf8 =
        |name: &str| name.eq_ignore_ascii_case("UTF-8") || name.eq_ignore_ascii_case("UTF8");
    match declaration.encoding().transpose().map_err(|error| error.to_string())? {
        Some(name) if !is_utf8(&name) => {
            Err("the declared encoding is not supported: send UTF-8".to_owned())
        }
        _ => Ok(()),
    }
}

/// Fails if an element has an attribute that carries meaning. Namespaces and schema locations are
/// accepted, and `xml:space`, because white space is always kept. So are attributes that only repeat
/// what the content shows: a grantee's type, and `nil` on an option of DeleteObjects.
fn check_attributes(start: &BytesStart<'_>) -> Result<(), String> {
    // Skip the check for duplicate attributes, which takes quadratic time.
    for attribute in start.attributes().with_checks(false) {
        let key = attribute.map_err(|error| error.to_string())?.key;
        let is_descriptive = key.as_namespace_binding().is_some()
            || key.0 == "xml:space"
            || matches!(
                (start.local_name().as_ref(), key.local_name().as_ref()),
                ("Grantee", "type" | "xsi")
                    | ("Quiet" | "VersionId", "nil")
                    | (_, "schemaLocation")
            );
        if !is_descriptive {
            let element = start.name().0;
            let attribute = key.0;
            return Err(format!("{element} cannot have the attribute {attribute}: use an element"));
        }
    }
    Ok(())
}

fn resolve(reference: &BytesRef<'_>) -> Result<String, String> {
    if let Some(char) = reference.resolve_char_ref().map_err(|error| error.to_string())? {
        return Ok(char.into());
    }
    Ok(resolve_xml_entity(reference).ok_or("unknown entity")?.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_spelling_of_text_is_kept() {
        let root = Element::parse(b"<A><B> a&amp;&#x42;<![CDATA[<c>]]><!-- d --> </B><C/></A>");
        let root = root.unwrap();
        assert_eq!(root.children[0].text, " a&B<c> ");
        assert_eq!(Element::parse(root.to_xml().as_bytes()), Ok(root));
    }

    #[test]
    fn a_request_is_never_read_in_another_encoding_than_it_declares() {
        let parse = |encoding: &str, key: &str| {
            let document = format!("<?xml version='1.0' encoding='{encoding}'?><Key>{key}</Key>");
            Element::parse_request(document.as_bytes()).map(|root| root.text)
        };
        assert_eq!(parse("utf-8", "é").unwrap(), "é");
        assert_eq!(parse("ISO-8859-1", "&#233;").unwrap(), "é");
        assert!(parse("ISO-8859-1", "é").unwrap_err().contains("send UTF-8"));
    }

    #[test]
    fn a_request_may_ask_for_its_white_space_to_be_kept() {
        let root = Element::parse_request(b"<Key xml:space='preserve'> a </Key>");
        assert_eq!(root.unwrap().text, " a ");
    }

    #[test]
    fn invalid_and_oversized_documents_are_refused() {
        let deep = "<A>".repeat(17) + &"</A>".repeat(17);
        for document in [
            "",
            "<A>",
            "<A></B>",
            "<A/><A/>",
            "<A/>b",
            "<A>&x;</A>",
            &deep,
            &format!("<{}/>", "A".repeat(65)),
        ] {
            assert!(Element::parse(document.as_bytes()).is_err(), "{document}");
        }
    }
}
