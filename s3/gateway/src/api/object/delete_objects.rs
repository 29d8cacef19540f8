//! The operation DeleteObjects, which deletes up to 1,000 keys.
//!
//! Its XML documents hold up to a megabyte of keys, so they are read and written without copying.

use axum::response::Response;
use dulse_s3_store::{
    auth::policy::work::MAX_VALUE_BYTES,
    metadata::{
        keys::ObjectPath,
        object::{
            bulk_delete::{Deletion, delete_all},
            history::{EtagPattern, Preconditions},
            objects,
        },
        xml::Element,
    },
};
use futures_util::{StreamExt, stream};

use super::object_lock::governance;
use crate::api::{
    authorization::access::require_delete,
    context::Context,
    documents::xml_body::{malformed, parse_etag, require_body},
    errors::{S3Result, s3_error},
    request::head::check_key,
    response::{
        error_messages::message_of,
        xml::{Xml, respond},
    },
};

const MAX_KEYS: usize = 1_000;
/// The number of entries that are authorized concurrently, since some need a catalog read.
const CONCURRENT_ENTRIES: usize = 64;
/// The buffer space reserved for each entry of the response, in addition to its key. Enough for
/// most entries.
const ENTRY_BYTES: usize = 512;

/// An `Object` element of the request.
#[derive(PartialEq, Debug)]
struct ObjectToDelete<'a> {
    key: &'a str,
    version_id: Option<&'a str>,
    if_match: Option<EtagPattern>,
    has_other_condition: bool,
}

impl<'a> ObjectToDelete<'a> {
    fn deletion(&self) -> Deletion<'a> {
        let preconditions = Preconditions { if_match: self.if_match.clone(), if_none_match: None };
        Deletion { key: self.key, version_id: self.version_id, preconditions }
    }
}

pub(in crate::api) async fn delete_objects(cx: &Context) -> S3Result<Response> {
    let (objects, is_quiet) = read_request(require_body(cx)?).map_err(malformed)?;
    let governance = governance(cx)?;
    let checks: Vec<_> = objects.iter().map(|object| admit(cx, object)).collect();
    let checks: Vec<_> = stream::iter(checks).buffered(CONCURRENT_ENTRIES).collect().await;
    let mut admitted = Vec::new();
    let mut deletions = Vec::new();
    let mut results = Vec::new();
    for (position, (object, check)) in objects.iter().zip(checks).enumerate() {
        if check.is_ok() {
            admitted.push(position);
            deletions.push(object.deletion());
        }
        results.push((object, check.map(|()| None)));
    }
    let outcomes = delete_all(cx.store(), cx.path().bucket, &deletions, governance).await;
    for (position, outcome) in admitted.into_iter().zip(outcomes) {
        results[position].1 = outcome.map_err(Into::into);
    }

    results.retain(|(_, outcome)| !is_quiet || outcome.is_err());
    results.sort_by_key(|(_, outcome)| outcome.is_err());
    Ok(respond("DeleteResult", |xml| {
        xml.reserve(results.iter().map(|(object, _)| object.key.len() + ENTRY_BYTES).sum());
        for (object, outcome) in results {
            write_result(xml, object, outcome);
        }
    }))
}

fn write_result(xml: &mut Xml, object: &ObjectToDelete<'_>, outcome: S3Result<Option<String>>) {
    let name = if outcome.is_ok() { "Deleted" } else { "Error" };
    xml.open(name).text("Key", object.key).optional("VersionId", object.version_id);
    match outcome {
        Ok(Some(marker_id)) => {
            xml.value("DeleteMarker", true).text("DeleteMarkerVersionId", &marker_id);
        }
        Ok(None) => {}
        Err(error) => {
            xml.text("Code", error.code().as_str()).text("Message", &message_of(&error));
        }
    }
    xml.close(name);
}

/// Parses the request body into the objects to delete and the `Quiet` flag, which limits the
/// response to errors.
fn read_request(root: &Element) -> Result<(Vec<ObjectToDelete<'_>>, bool), String> {
    if root.name != "Delete" || !root.text.trim().is_empty() {
        return Err("it must be a Delete with Object elements".to_owned());
    }
    let mut objects = Vec::new();
    let mut quiet = None;
    for child in &root.children {
        match &*child.name {
            "Object" => objects.push(read_object(child)?),
            "Quiet" if quiet.is_none() && child.children.is_empty() => {
                quiet = Some(child.text == "true");
            }
            _ if !child.has_text() => {}
            name => return Err(format!("unexpected content in Delete/{name}")),
        }
    }
    match objects.len() {
        1..=MAX_KEYS => Ok((objects, quiet == Some(true))),
        0 => Err("it names no object".to_owned()),
        _ => Err(format!("one request can delete at most {MAX_KEYS} objects")),
    }
}

fn read_object(object: &Element) -> Result<ObjectToDelete<'_>, String> {
    object.check_children(&["Key", "VersionId", "ETag", "LastModifiedTime", "Size"])?;
    if let Some(nested) = object.children.iter().find(|child| !child.children.is_empty()) {
        return Err(format!("{} must contain only text", nested.name));
    }
    Ok(ObjectToDelete {
        key: object.text_of("Key").ok_or("an Object has no Key")?,
        version_id: object.text_of("VersionId"),
        if_match: object.text_of("ETag").map(read_etag).transpose()?,
        has_other_condition: object.child("LastModifiedTime").or(object.child("Size")).is_some(),
    })
}

fn read_etag(text: &str) -> Result<EtagPattern, String> {
    Ok(match parse_etag(text)? {
        "*" => EtagPattern::Any,
        etag => EtagPattern::OneOf(vec![etag.to_owned()]),
    })
}

/// Validates and authorizes the deletion of one key, as DeleteObject would.
async fn admit(cx: &Context, object: &ObjectToDelete<'_>) -> S3Result<()> {
    let &ObjectToDelete { key, version_id, ref if_match, has_other_condition } = object;
    if key.is_empty() && version_id.is_none() {
        return Err(s3_error!(
            InvalidArgument,
            "an object key in a DeleteObjects request must not be empty"
        ));
    }
    // Evaluating policies on an overlong key would exhaust the work limit that all keys share.
    if cx.has_policies() && key.len() > MAX_VALUE_BYTES {
        check_key(key)?;
    }
    require_delete(cx, key, version_id, if_match.as_ref()).await?;
    if has_other_condition {
        return Err(s3_error!(
            NotImplemented,
            "delete conditions on Size and LastModifiedTime are not implemented: use ETag"
        ));
    }
    // Earlier releases stored longer keys from POST uploads, and this is the only way to delete those.
    if let Err(error) = check_key(key)
        && version_id.is_none()
        // Boxed, so that the thousand waiting futures stay small.
        && Box::pin(objects::find(cx.store(), ObjectPath { key, ..cx.path() }, None)).await.is_err()
    {
        return Err(error);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*, sample::Index};

    use super::*;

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
            ObjectToDelete { key: " a ", version_id: None, if_match, has_other_condition: false },
            ObjectToDelete {
                key: "b",
                version_id: Some("v"),
                if_match: None,
                has_other_condition: true,
            },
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
        fn fuzz_deletions_name_the_versions_that_were_sent(
            objects in vec(("[a é&<]{0,4}", proptest::option::of("[0-9a-f]{0,3}"), "[\"*W/a]{0,4}"), 1..4),
            edits in vec((any::<Index>(), 0..12_usize, "|[<>/a ]{1,3}|</?(Key|Object|Quiet)/?>"), 0..3),
        ) {
            let entry = |(key, id, etag): &(String, Option<String>, String)| {
                let fields = [("Key", Some(key)), ("VersionId", id.as_ref()), ("ETag", Some(etag))];
                let fields = fields.map(|(name, text)| Some(Element::leaf(name, text?)));
                Element::parent("Object", fields.into_iter().flatten()).to_xml()
            };
            let entries: String = objects.iter().map(entry).collect();
            let mut document = format!("<Delete>{entries}</Delete>").into_bytes();
            for (at, len, junk) in &edits {
                let at = at.index(document.len());
                document.splice(at..document.len().min(at + len), junk.bytes());
            }
            let root = Element::parse(&document).unwrap_or_default();
            if let Ok((listed, _)) = read_request(&root) {
                let listed = listed.iter().map(|it| (it.key, it.version_id));
                let sent = objects.iter().map(|(key, id, _)| (&**key, id.as_deref()));
                prop_assert_eq!(listed.len(), root.children_named("Object").count());
                prop_assert!(!edits.is_empty() || listed.eq(sent));
            } else {
                prop_assert!(!edits.is_empty(), "a valid request was refused");
            }
        }
    }
}
