//! MinIO's extension `metadata=true`, which adds tags and metadata to a listing. `mc find` relies on it.

use dulse_s3_store::{
    auth::{decision::Decision, policy::action::Action},
    metadata::rows::ObjectMetadata,
    protocol::headers::capitalized,
};

use crate::api::{
    authorization::access::decide, context::Context, errors::S3Result, request::query::canonical,
    response::xml::Xml,
};

pub(super) fn is_requested(cx: &Context) -> bool {
    cx.operation.takes_parameter("metadata") && cx.head.query.get("metadata") == Some("true")
}

/// Writes a listed object's metadata and tags, but only those that HeadObject and GetObjectTagging
/// would show the caller.
pub(super) fn describe(
    xml: &mut Xml,
    cx: &Context,
    key: &str,
    version_id: Option<&str>,
    metadata: &ObjectMetadata,
) -> S3Result<()> {
    let resource = cx.resource().with_key(key).with_object(metadata);
    let may = |action| decide(cx, action, resource, version_id).map(Decision::is_allowed);
    if may(Action::GetObject)? {
        xml.open("UserMetadata");
        for (name, value) in &metadata.headers {
            write_entry(xml, name, value);
        }
        for (name, value) in &metadata.user_defined {
            write_entry(xml, &capitalized(name), value);
        }
        xml.close("UserMetadata");
    }
    if !metadata.tags.is_empty() && may(Action::GetObjectTagging)? {
        let tags = metadata.tags.iter().map(|(key, value)| (&**key, &**value));
        xml.text("UserTags", &canonical(tags));
    }
    Ok(())
}

fn write_entry(xml: &mut Xml, name: &str, value: &str) {
    if name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte)) {
        xml.text(name, value);
    } else {
        // Not every header name is an XML name.
        xml.open("Items").text("Key", name).text("Value", value).close("Items");
    }
}
