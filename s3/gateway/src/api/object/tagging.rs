//! The tagging operations of objects and buckets, and the limits on tags.

use axum::response::{IntoResponse, Response};
use dulse_s3_store::metadata::{
    rows::{ObjectMetadata, Tags},
    xml::{Element, fits_xml},
};
use http::StatusCode;

use crate::api::{
    authorization::access::edit_version,
    bucket::{
        settings::{OnImport, Setting},
        thumbnail_tag::{self, AllowedThumbnails, TAGGING_ROOT},
    },
    context::Context,
    documents::{
        schema::{Schema, parent, text},
        xml_body::{malformed, required_document},
    },
    error_codes::ErrorCode,
    errors::{S3Result, s3_error},
    request::query::Query,
    response::{object_headers::insert_version_id, xml::respond},
};

const MAX_OBJECT_TAGS: usize = 10;
const MAX_BUCKET_TAGS: usize = 50;
const MAX_KEY_CHARS: usize = 128;
const MAX_VALUE_CHARS: usize = 256;

pub(in crate::api) const TAG: Schema = parent("Tag", &[text("Key"), text("Value")]);
pub const TAGGING: Setting = Setting {
    subresource: "tagging",
    schema: parent(TAGGING_ROOT, &[parent("TagSet", &[TAG.repeated()]).required()]),
    absent: ErrorCode::NoSuchTagSet,
    validate: |_, tagging| check_bucket_tags(tagging),
    on_import: OnImport::Overwrite,
    declared_as: None,
};

pub(in crate::api) async fn get(cx: &Context) -> S3Result<Response> {
    let object = cx.version()?;
    let mut response = respond("Tagging", |xml| {
        xml.open("TagSet");
        for (key, value) in &object.metadata.tags {
            xml.open("Tag").text("Key", key).text("Value", value).close("Tag");
        }
        xml.close("TagSet");
    });
    insert_version_id(response.headers_mut(), object)?;
    Ok(response)
}

pub(in crate::api) async fn put(cx: &Context) -> S3Result<Response> {
    let tags = tags_in(&required_document(cx, &TAGGING.schema)?, MAX_OBJECT_TAGS)?;
    replace(cx, tags, StatusCode::OK).await
}

pub(in crate::api) async fn delete(cx: &Context) -> S3Result<Response> {
    replace(cx, Tags::new(), StatusCode::NO_CONTENT).await
}

async fn replace(cx: &Context, tags: Tags, status: StatusCode) -> S3Result<Response> {
    let change = |metadata: &mut ObjectMetadata| {
        metadata.tags.clone_from(&tags);
        Ok(())
    };
    let object = edit_version(cx, change).await?;
    let mut response = status.into_response();
    insert_version_id(response.headers_mut(), &object)?;
    Ok(response)
}

/// The tags of an `x-amz-tagging` header.
pub(super) fn parse_header(text: &str) -> S3Result<Tags> {
    let pairs = Query::parse(text)
        .ok_or_else(|| s3_error!(InvalidTag, "x-amz-tagging must be URL-encoded UTF-8"))?;
    validate(pairs.pairs(), MAX_OBJECT_TAGS)
}

pub(in crate::api) fn check_object_tags(tags: &Tags) -> S3Result<()> {
    validate(tags.iter().map(|(key, value)| (&**key, &**value)), MAX_OBJECT_TAGS).map(drop)
}

pub(in crate::api) fn check_bucket_tags(tagging: &Element) -> S3Result<()> {
    let tags = tags_in(tagging, MAX_BUCKET_TAGS)?;
    let key = thumbnail_tag::KEY;
    let is_misspelt = |it: &&String| *it != key && it.to_lowercase().starts_with("dulse:thumb");
    if let Some(other) = tags.keys().find(is_misspelt) {
        return Err(s3_error!(InvalidTag, "the tag that enables thumbnails is named {key}")
            .with_element("TagKey", other));
    }
    match tags.get(key).map(|value| value.parse::<AllowedThumbnails>()) {
        Some(Err(cause)) => {
            Err(s3_error!(InvalidTag, "invalid tag {key}: {cause}").with_element("TagKey", key))
        }
        _ => Ok(()),
    }
}

fn tags_in(tagging: &Element, max_tags: usize) -> S3Result<Tags> {
    validate(tagging.tag_set().map_err(malformed)?.into_iter(), max_tags)
}

fn validate<'a>(
    pairs: impl Iterator<Item = (&'a str, &'a str)>,
    max_tags: usize,
) -> S3Result<Tags> {
    let mut tags = Tags::new();
    for (key, value) in pairs {
        if tags.len() == max_tags {
            return Err(s3_error!(InvalidTag, "too many tags: the limit is {max_tags}"));
        }
        if !(1..=MAX_KEY_CHARS).contains(&key.chars().count())
            || value.chars().count() > MAX_VALUE_CHARS
        {
            return Err(s3_error!(
                InvalidTag,
                "a tag's key must have 1 to 128 characters, and its value at most 256"
            )
            .with_element("TagKey", key));
        }
        if !fits_xml(key) || !fits_xml(value) {
            return Err(s3_error!(InvalidTag, "a tag must not contain control characters")
                .with_element("TagKey", key));
        }
        if tags.insert(key.to_owned(), value.to_owned()).is_some() {
            return Err(s3_error!(InvalidTag, "Cannot provide multiple Tags with the same key")
                .with_element("TagKey", key));
        }
    }
    Ok(tags)
}
