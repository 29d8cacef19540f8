//! Puts the XML that `s3s` writes into the order in which AWS sends it. Pure.
//!
//! `s3s` sorts elements alphabetically, and omits the namespace of some documents. Streaming parsers and
//! regular expressions depend on AWS's form.

use quick_xml::{Reader, events::Event};

use super::xml_document::{NAMESPACE, XML_DECLARATION};

/// The children that come first in an element. Others follow, and repeated ones keep their order.
fn first_children(parent: &str) -> &'static str {
    match parent {
        "AccessControlPolicy" | "ListAllMyBucketsResult" => "Owner",
        "And" => "Prefix Tag",
        "ApplyServerSideEncryptionByDefault" => "SSEAlgorithm",
        "Bucket" => "Name CreationDate",
        "CORSRule" | "Grantee" | "Initiator" | "Owner" => "ID",
        "CompleteMultipartUploadResult" => "Location Bucket Key ETag",
        "CopyObjectResult" | "CopyPartResult" => "LastModified ETag",
        "DefaultRetention" => "Mode",
        "GetObjectAttributesResponse" => "ETag Checksum ObjectParts StorageClass",
        "ListPartsResult" => {
            "Bucket Key UploadId Initiator Owner StorageClass ChecksumAlgorithm ChecksumType \
             PartNumberMarker NextPartNumberMarker MaxParts IsTruncated"
        }
        "NoncurrentVersionExpiration" => "NoncurrentDays",
        "ObjectParts" => "PartsCount PartNumberMarker NextPartNumberMarker MaxParts",
        "Part" => "PartNumber LastModified ETag Size",
        "PublicAccessBlockConfiguration" => "BlockPublicAcls IgnorePublicAcls",
        "Rule" => "ID Prefix Filter Status Expiration NoncurrentVersionExpiration",
        _ => "",
    }
}

/// An element, as slices of its document.
struct Node<'a> {
    name: &'a str,
    /// The name and the attributes.
    tag: &'a str,
    content: &'a str,
}

pub(super) fn arrange(document: &str) -> quick_xml::Result<String> {
    let mut output = String::with_capacity(document.len()) + XML_DECLARATION;
    for root in children(document)? {
        let tag = format!("{} xmlns=\"{NAMESPACE}\"", root.name);
        write(&Node { tag: &tag, ..root }, &mut output)?;
    }
    Ok(output)
}

fn write(node: &Node<'_>, output: &mut String) -> quick_xml::Result<()> {
    output.extend(["<", node.tag, ">"]);
    // Text is escaped, and no element has both text and children.
    if node.content.starts_with('<') {
        let (mut children, first) = (children(node.content)?, first_children(node.name));
        children.sort_by_cached_key(|child| {
            first.split(' ').position(|name| name == child.name).unwrap_or(usize::MAX)
        });
        children.iter().try_for_each(|child| write(child, output))?;
    } else {
        output.push_str(node.content);
    }
    output.extend(["</", node.name, ">"]);
    Ok(())
}

fn children(xml: &str) -> quick_xml::Result<Vec<Node<'_>>> {
    let (mut reader, mut nodes) = (Reader::from_str(xml), Vec::new());
    loop {
        let tag_start = reader.buffer_position() as usize + "<".len();
        let (start, content) = match reader.read_event()? {
            Event::Start(start) => {
                let span = reader.read_to_end(start.name())?;
                (start, &xml[span.start as usize..span.end as usize])
            }
            Event::Empty(start) => (start, ""),
            Event::Eof => return Ok(nodes),
            _ => continue,
        };
        let tag = &xml[tag_start..][..start.len()];
        nodes.push(Node { name: &tag[..start.name().as_ref().len()], tag, content });
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use quick_xml::escape::escape;

    use super::*;

    proptest! {
        #[test]
        fn fuzz_arranging_moves_elements_and_changes_no_text(
            keys in prop::collection::vec("[ <>&/\"'\\]\n\u{feff}aé]{0,12}|\\PC{0,8}", 0..5),
        ) {
            let entries = |entry: fn(&str) -> String| -> String {
                keys.iter().map(|key| entry(&escape(key))).collect()
            };
            let written = entries(|key| format!("<Rule a=\"b\"><Status/><ID>{key}</ID></Rule>"));
            let expected =
                entries(|key| format!("<Rule a=\"b\"><ID>{key}</ID><Status></Status></Rule>"));
            prop_assert_eq!(
                arrange(&format!("{XML_DECLARATION}<Rules>{written}</Rules>")).unwrap(),
                format!("{XML_DECLARATION}<Rules xmlns=\"{NAMESPACE}\">{expected}</Rules>")
            );
        }
    }
}
