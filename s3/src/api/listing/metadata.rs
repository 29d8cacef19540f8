//! MinIO's extension `metadata=true`, which adds tags and metadata to a listing. `mc find` relies on it.

use quick_xml::escape::escape;
use s3s::S3Result;

use crate::{
    api::{access::decide, context::Context, request::query::canonical},
    auth::{decision::Decision, policy::action::Action},
    metadata::rows::ObjectMetadata,
};

pub(super) fn is_requested(cx: &Context) -> bool {
    cx.operation.takes_parameter("metadata") && cx.head.query.get("metadata") == Some("true")
}

/// The additional XML of a listed object. It shows only what HeadObject and GetObjectTagging would show to
/// the caller.
pub(super) fn describe(
    cx: &Context,
    key: &str,
    version_id: Option<&str>,
    metadata: &ObjectMetadata,
) -> S3Result<String> {
    let resource = cx.resource().with_key(key).with_object(metadata);
    let may = |action| decide(cx, action, resource, version_id).map(Decision::is_allowed);
    let mut xml = String::new();
    if may(Action::GetObject)? {
        let user_defined =
            metadata.user_defined.iter().map(|(name, value)| entry(&capitalized(name), value));
        let entries: String = metadata
            .headers
            .iter()
            .map(|(name, value)| entry(name, value))
            .chain(user_defined)
            .collect();
        xml += &format!("<UserMetadata>{entries}</UserMetadata>");
    }
    if !metadata.tags.is_empty() && may(Action::GetObjectTagging)? {
        xml += &entry(
            "UserTags",
            &canonical(metadata.tags.iter().map(|(key, value)| (&**key, &**value))),
        );
    }
    Ok(xml)
}

fn entry(name: &str, value: &str) -> String {
    match name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte)) {
        true => format!("<{name}>{}</{name}>", escape(value)),
        // Not every header name is an XML name.
        false => {
            format!("<Items><Key>{}</Key><Value>{}</Value></Items>", escape(name), escape(value))
        }
    }
}

/// As Go spells header names.
fn capitalized(name: &str) -> String {
    name.chars().fold("X-Amz-Meta-".to_owned(), |mut text, char| {
        text.push(if text.ends_with('-') { char.to_ascii_uppercase() } else { char });
        text
    })
}
