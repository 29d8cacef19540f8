//! Which elements an XML document may have. Whatever a schema does not list is refused, never dropped. Pure.
//!
//! A dropped element could turn a narrow filter into one that matches a whole bucket.

use dulse_s3_store::{metadata::xml::Element, protocol::timestamp::Timestamp};

use crate::api::response::xml::Xml;

#[derive(Clone, Copy)]
pub(in crate::api) struct Schema {
    pub(in crate::api) name: &'static str,
    content: ElementContent,
    is_required: bool,
    is_repeated: bool,
}

#[derive(Clone, Copy)]
enum ElementContent {
    /// Any text. Also used for booleans and 64-bit integers, which `request::spelling` has already
    /// validated.
    Text,
    Int32,
    Time,
    /// Child elements, in the order in which AWS sends them.
    Elements(&'static [Schema]),
}

/// The schema of an optional element that occurs at most once.
const fn member(name: &'static str, content: ElementContent) -> Schema {
    Schema { name, content, is_required: false, is_repeated: false }
}

pub(in crate::api) const fn text(name: &'static str) -> Schema {
    member(name, ElementContent::Text)
}

pub(in crate::api) const fn int32(name: &'static str) -> Schema {
    member(name, ElementContent::Int32)
}

pub(in crate::api) const fn time(name: &'static str) -> Schema {
    member(name, ElementContent::Time)
}

pub(in crate::api) const fn parent(name: &'static str, members: &'static [Schema]) -> Schema {
    member(name, ElementContent::Elements(members))
}

impl Schema {
    pub(in crate::api) const fn required(self) -> Self {
        Self { is_required: true, ..self }
    }

    pub(in crate::api) const fn repeated(self) -> Self {
        Self { is_repeated: true, ..self }
    }

    /// Validates a document against the schema. Returns it without white space between elements,
    /// and with its times in one format.
    pub(in crate::api) fn read(&self, root: &Element) -> Result<Element, String> {
        if root.name != self.name {
            return Err(format!("its root must be {}", self.name));
        }
        self.read_element(root, true)
    }

    fn read_element(&self, element: &Element, is_root: bool) -> Result<Element, String> {
        let name = self.name;
        let text = match self.content {
            ElementContent::Elements(members) => return read_members(members, element, is_root),
            _ if !element.children.is_empty() => {
                return Err(format!("{name} must contain only text"));
            }
            ElementContent::Text => Some(element.text.clone()),
            ElementContent::Int32 => {
                element.text.parse::<i32>().ok().map(|number| number.to_string())
            }
            ElementContent::Time => Timestamp::parse(&element.text).map(|time| time.to_string()),
        };
        Ok(Element::leaf(name, &text.ok_or_else(|| format!("invalid {name}"))?))
    }

    /// Writes the children of an element that has this schema.
    pub(in crate::api) fn write_children(&self, xml: &mut Xml, element: &Element) {
        let ElementContent::Elements(members) = self.content else {
            xml.escape(&element.text);
            return;
        };
        for member in members {
            for child in element.children_named(member.name) {
                member.write_children(xml.open(member.name), child);
                xml.close(member.name);
            }
        }
    }
}

fn read_members(members: &[Schema], element: &Element, is_root: bool) -> Result<Element, String> {
    let name = &element.name;
    if !element.text.trim().is_empty() {
        return Err(format!("unexpected content in {name}"));
    }
    let mut children = Vec::with_capacity(element.children.len());
    for child in &element.children {
        match members.iter().find(|member| member.name == child.name) {
            Some(member) => children.push(member.read_element(child, false)?),
            // Clients send the empty settings of features that they do not use.
            None if is_root && !child.has_text() => {}
            None => return Err(format!("unexpected content in {name}/{}", child.name)),
        }
    }
    for member in members {
        match element.children_named(member.name).count() {
            0 if member.is_required => return Err(format!("{name} requires {}", member.name)),
            2.. if !member.is_repeated => {
                return Err(format!("{name} has more than one {}", member.name));
            }
            _ => {}
        }
    }
    Ok(Element::parent(name, children))
}

#[cfg(test)]
mod tests {
    use axum::body::to_bytes;
    use futures_util::FutureExt;
    use proptest::{collection::vec, prelude::*, sample::Index};

    use super::*;
    use crate::api::{
        bucket::lifecycle::LIFECYCLE, request::spelling::normalize_xml, response::xml,
    };

    const RULES: &str = "<LifecycleConfiguration><Rule><ID>a&amp;b</ID><Filter><And><Prefix>p</Prefix>\
        <Tag><Key>k</Key><Value> v</Value></Tag></And></Filter><Status>Enabled</Status>\
        <Expiration><Date>2030-01-01T00:00:00.000Z</Date></Expiration><NoncurrentVersionExpiration>\
        <NoncurrentDays>7</NoncurrentDays></NoncurrentVersionExpiration></Rule></LifecycleConfiguration>";

    fn parse(document: &[u8]) -> Result<Element, String> {
        let mut root = Element::parse(document)?;
        normalize_xml(&mut root).map(|()| root)
    }

    fn written(document: &Element) -> Element {
        let schema = LIFECYCLE.schema;
        let body =
            xml::respond(schema.name, |xml| schema.write_children(xml, document)).into_body();
        Element::parse(&to_bytes(body, usize::MAX).now_or_never().unwrap().unwrap()).unwrap()
    }

    /// The path of each element with text, sorted.
    fn paths(element: &Element) -> Vec<String> {
        let own = (!element.text.trim().is_empty()).then(String::new);
        let all = element.children.iter().flat_map(paths).chain(own);
        let mut paths: Vec<_> = all.map(|path| format!("{}/{path}", element.name)).collect();
        paths.sort();
        paths
    }

    #[test]
    fn content_that_would_be_dropped_is_refused() {
        let read = |from, to| LIFECYCLE.schema.read(&parse(RULES.replace(from, to).as_bytes())?);
        assert_eq!(written(&read("<Rule>", "<Unused/> <Rule>\n").unwrap()).to_xml(), RULES);
        for (from, to, cause) in [
            (
                "<Rule>",
                "<Other>a</Other><Rule>",
                "unexpected content in LifecycleConfiguration/Other",
            ),
            ("<And>", "<Not/><And>", "unexpected content in Filter/Not"),
            ("<And>", "p<And>", "unexpected content in Filter"),
            ("<Prefix>p", "<Prefix/><Prefix>p", "And has more than one Prefix"),
            ("<Prefix>p", "<Prefix><b/>p", "Prefix must contain only text"),
            ("<Prefix>p", "<Prefix>\0p", "Prefix contains a NUL character"),
            ("<Status>Enabled</Status>", "", "Rule requires Status"),
            (">7<", ">2147483648<", "invalid NoncurrentDays"),
            ("LifecycleConfiguration", "Rules", "its root must be LifecycleConfiguration"),
        ] {
            assert_eq!(read(from, to), Err(cause.to_owned()));
        }
    }

    proptest! {
        #[test]
        fn fuzz_xml_reader_keeps_all_that_it_accepts(
            edits in vec((any::<Index>(), 0..20_usize, prop_oneof![
                vec(any::<u8>(), 0..4),
                "|[<>/&#;x!?\"'= a1-]{1,6}|</?(Rule|Filter|And|Tag|Key|Prefix|Days|x:ID)/?>|<Prefix>a</Prefix>\
                 |<!\\[CDATA\\[a?(\\]\\]>)?|<!--a?(-->)?|<!DOCTYPE a( \\[<!ENTITY e \"a\">\\])?>|&(e|lt|#13|#x0);|(<a>){17}"
                    .prop_map(String::into_bytes),
            ]), 0..4),
        ) {
            let mut document = RULES.as_bytes().to_vec();
            for (at, len, junk) in edits.clone() {
                // Half of the edits only insert, which leaves more documents valid.
                let at = at.index(document.len());
                let len = len.saturating_sub(10);
                document.splice(at..document.len().min(at + len), junk);
            }
            match parse(&document).and_then(|sent| Ok((LIFECYCLE.schema.read(&sent)?, sent))) {
                Ok((kept, sent)) => {
                    prop_assert_eq!(paths(&written(&kept)), paths(&sent));
                    prop_assert_eq!(Element::parse(kept.to_xml().as_bytes()), Ok(kept));
                }
                Err(_) => prop_assert!(!edits.is_empty()),
            }
        }
    }
}
