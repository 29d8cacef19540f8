//! The operation DeleteObjects.
//!
//! Its documents hold up to a megabyte of keys, so they are read and written once, without `s3s`.

use axum::response::Response;
use futures_util::{StreamExt, stream};
use s3s::{
    S3Result,
    dto::{DeleteObjectInput, DeleteObjectOutput, ETag, ParseETagError},
    s3_error,
};

use super::{
    access::{BYPASS, require_delete},
    context::Context,
    delete::{delete_object, unimplemented_condition},
    fields::path_of,
    request::head::check_key,
    response::{
        error_messages::message_of,
        xml_document::{NAMESPACE, XML_DECLARATION, optional, push_element, respond_with_document},
    },
    xml_body::malformed,
};
use crate::{
    auth::policy::work::MAX_VALUE_BYTES,
    metadata::{
        history::{EtagPattern, Preconditions},
        objects,
        xml::Element,
    },
};

const MAX_KEYS: usize = 1_000;
const CONCURRENT_KEYS: usize = 64;
/// Enough for most entries of the response, besides their key.
const ENTRY_BYTES: usize = 512;

/// An `Object` element of the request.
#[derive(PartialEq, Debug)]
struct Listed<'a> {
    key: &'a str,
    version_id: Option<&'a str>,
    if_match: Option<EtagPattern>,
    has_other_condition: bool,
}

pub(super) async fn delete_objects(cx: &Context) -> S3Result<Response> {
    let document = cx
        .document
        .as_ref()
        .ok_or_else(|| s3_error!(MissingRequestBodyError, "DeleteObjects requires an XML body"))?;
    let (objects, is_quiet) = read_request(document).map_err(malformed)?;
    let bypass = cx.member(BYPASS).map(str::parse).transpose();
    let bypass =
        bypass.map_err(|_| s3_error!(InvalidArgument, "{BYPASS} must be true or false"))?;
    let deletions: Vec<_> = objects.iter().map(|it| delete_listed(cx, it, bypass)).collect();
    let outcomes: Vec<_> = stream::iter(deletions).buffered(CONCURRENT_KEYS).collect().await;

    let mut results: Vec<_> = objects.iter().zip(outcomes).collect();
    results.retain(|(_, outcome)| !is_quiet || outcome.is_err());
    results.sort_by_key(|(_, outcome)| outcome.is_err());
    let capacity = results.iter().map(|(object, _)| object.key.len() + ENTRY_BYTES).sum();
    let mut xml = String::with_capacity(capacity);
    xml.extend([XML_DECLARATION, "<DeleteResult xmlns=\"", NAMESPACE, "\">"]);
    for (object, outcome) in results {
        write_result(&mut xml, object, outcome);
    }
    Ok(respond_with_document(xml + "</DeleteResult>"))
}

fn write_result(xml: &mut String, object: &Listed<'_>, outcome: S3Result<DeleteObjectOutput>) {
    let name = if outcome.is_ok() { "Deleted" } else { "Error" };
    xml.extend(["<", name, ">"]);
    push_element(xml, "Key", object.key);
    *xml += &optional("VersionId", object.version_id);
    match outcome {
        Ok(DeleteObjectOutput { delete_marker, version_id, .. }) => {
            *xml += &optional("DeleteMarker", delete_marker);
            *xml += &optional("DeleteMarkerVersionId", delete_marker.and(version_id));
        }
        Err(error) => {
            push_element(xml, "Code", error.code().as_str());
            push_element(xml, "Message", &message_of(&error));
        }
    }
    xml.extend(["</", name, ">"]);
}

/// The objects, and whether only errors are to be reported.
fn read_request(root: &Element) -> Result<(Vec<Listed<'_>>, bool), String> {
    if root.name != "Delete" || !root.text.trim().is_empty() {
        return Err("it must be a Delete with Object elements".to_owned());
    }
    let (mut objects, mut quiet) = (Vec::new(), None);
    for child in &root.children {
        match &*child.name {
            "Object" => objects.push(read_object(child)?),
            "Quiet" if quiet.is_none() && child.children.is_empty() => {
                quiet = Some(child.text == "true");
            }
            _ if !has_text(child) => {}
            name => return Err(format!("unexpected content in Delete/{name}")),
        }
    }
    match objects.len() {
        1..=MAX_KEYS => Ok((objects, quiet == Some(true))),
        0 => Err("it names no object".to_owned()),
        _ => Err(format!("one request can delete at most {MAX_KEYS} objects")),
    }
}

fn has_text(element: &Element) -> bool {
    !element.text.trim().is_empty() || element.children.iter().any(has_text)
}

fn read_object(object: &Element) -> Result<Listed<'_>, String> {
    object.check_children(&["Key", "VersionId", "ETag", "LastModifiedTime", "Size"])?;
    if let Some(nested) = object.children.iter().find(|child| !child.children.is_empty()) {
        return Err(format!("{} must contain only text", nested.name));
    }
    Ok(Listed {
        key: object.text_of("Key").ok_or("an Object has no Key")?,
        version_id: object.text_of("VersionId"),
        if_match: object.text_of("ETag").map(read_etag).transpose()?,
        has_other_condition: object.child("LastModifiedTime").or(object.child("Size")).is_some(),
    })
}

/// The quotes are optional.
fn read_etag(text: &str) -> Result<EtagPattern, String> {
    let etag = match ETag::parse_http_header(text.as_bytes()) {
        Ok(etag) => etag.into_value(),
        Err(ParseETagError::InvalidFormat) => text.to_owned(),
        Err(ParseETagError::InvalidChar) => return Err("invalid ETag".to_owned()),
    };
    Ok(if etag == "*" { EtagPattern::Any } else { EtagPattern::OneOf(vec![etag]) })
}

/// Each key is validated and authorized as in DeleteObject.
async fn delete_listed(
    cx: &Context,
    object: &Listed<'_>,
    bypass: Option<bool>,
) -> S3Result<DeleteObjectOutput> {
    let &Listed { key, version_id, ref if_match, has_other_condition } = object;
    if key.is_empty() && version_id.is_none() {
        return Err(s3_error!(
            InvalidArgument,
            "an object key in a DeleteObjects request must not be empty"
        ));
    }
    // It would use up the work limit of the other keys.
    if cx.has_policies() && key.len() > MAX_VALUE_BYTES {
        check_key(key)?;
    }
    require_delete(cx, key, version_id, if_match.as_ref()).await?;
    if has_other_condition {
        return Err(unimplemented_condition());
    }
    let input = DeleteObjectInput {
        bucket: cx.head.bucket.clone(),
        key: key.to_owned(),
        version_id: version_id.map(str::to_owned),
        bypass_governance_retention: bypass,
        ..DeleteObjectInput::default()
    };
    let preconditions = Preconditions { if_match: if_match.clone(), if_none_match: None };
    // Boxed, so that the thousand waiting futures stay small.
    Box::pin(delete_authorized(cx, &input, preconditions)).await
}

async fn delete_authorized(
    cx: &Context,
    input: &DeleteObjectInput,
    preconditions: Preconditions,
) -> S3Result<DeleteObjectOutput> {
    // Earlier releases stored longer keys from POST uploads, and this is the only way to delete those.
    if let Err(error) = check_key(&input.key)
        && input.version_id.is_none()
        && objects::find(cx.store(), path_of!(input), None).await.is_err()
    {
        return Err(error);
    }
    delete_object(cx.store(), input, preconditions).await
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*, sample::Index};

    use super::*;
    use crate::api::{response::xml_document::element, xml_body::from_xml};

    fn root(content: &str) -> Element {
        Element::parse(format!("<Delete>{content}</Delete>").as_bytes()).unwrap()
    }

    #[test]
    fn keys_keep_their_spaces_and_conditions_are_read() {
        let root = root(
            "<Object><Key> a </Key><ETag>\"e\"</ETag></Object><Quiet>true</Quiet>\
             <Object><Size>1</Size><VersionId>v</VersionId><Key>b</Key></Object>",
        );
        let if_match = Some(EtagPattern::OneOf(vec!["e".to_owned()]));
        let expected = vec![
            Listed { key: " a ", version_id: None, if_match, has_other_condition: false },
            Listed { key: "b", version_id: Some("v"), if_match: None, has_other_condition: true },
        ];
        assert_eq!(read_request(&root), Ok((expected, true)));
    }

    #[test]
    fn content_that_would_be_ignored_is_refused() {
        let object = "<Object><Key>a</Key></Object>";
        for content in [
            String::new(),
            object.repeat(MAX_KEYS + 1),
            format!("{object}text"),
            format!("{object}<Other><Key>b</Key></Other>"),
            format!("{object}<Quiet>true</Quiet><Quiet>false</Quiet>"),
            "<Object><VersionId>v</VersionId></Object>".to_owned(),
            "<Object><Key>a</Key><Key>b</Key></Object>".to_owned(),
            "<Object><Key>a</Key><Version>v</Version></Object>".to_owned(),
            "<Object><Key>a<b>c</b></Key></Object>".to_owned(),
        ] {
            assert!(read_request(&root(&content)).is_err(), "{content}");
        }
    }

    proptest! {
        #[test]
        fn fuzz_deletions_name_the_versions_that_s3s_reads(
            objects in vec(("[a é&<]{0,4}", proptest::option::of("[0-9a-f]{0,3}"), "[\"*W/a]{0,4}"), 1..4),
            edits in vec((any::<Index>(), 0..12_usize, "|[<>/a ]{1,3}|</?(Key|Object|Quiet)/?>"), 0..3),
        ) {
            let entry = |(key, id, etag): &(String, Option<String>, String)| {
                let fields = [element("Key", key), optional("VersionId", id.as_ref()), element("ETag", etag)];
                format!("<Object>{}</Object>", fields.concat())
            };
            let entries: String = objects.iter().map(entry).collect();
            let mut document = format!("<Delete>{entries}</Delete>").into_bytes();
            for (at, len, junk) in &edits {
                let at = at.index(document.len());
                document.splice(at..document.len().min(at + len), junk.bytes());
            }
            let root = Element::parse(&document).unwrap_or_default();
            if let Ok((listed, _)) = read_request(&root)
                && let Ok(other) = from_xml::<s3s::dto::Delete>("Delete", &root.to_xml())
            {
                let other = other.objects.iter().map(|it| (&*it.key, it.version_id.as_deref()));
                prop_assert!(listed.iter().map(|it| (it.key, it.version_id)).eq(other));
            } else {
                prop_assert!(!edits.is_empty(), "a valid request was refused");
            }
        }
    }
}
