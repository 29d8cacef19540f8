//! The limits of tags, and the operations on those of objects.

use s3s::{S3Result, dto::*, s3_error};

use super::{
    access::edit_version,
    context::Context,
    errors::ErrorElements,
    request::query::Query,
    xml_body::{document, malformed},
};
use crate::metadata::rows::{ObjectMetadata, Tags};

const MAX_OBJECT_TAGS: usize = 10;
const MAX_BUCKET_TAGS: usize = 50;
const MAX_KEY_CHARS: usize = 128;
const MAX_VALUE_CHARS: usize = 256;

pub(super) fn get(cx: &Context) -> S3Result<GetObjectTaggingOutput> {
    let object = cx.version()?;
    let tags = object.metadata.tags.clone().into_iter();
    let tag_set = tags.map(|(key, value)| Tag { key: Some(key), value: Some(value) }).collect();
    Ok(GetObjectTaggingOutput { tag_set, version_id: object.version_id() })
}

pub(super) async fn put(
    cx: &Context,
    input: PutObjectTaggingInput,
) -> S3Result<PutObjectTaggingOutput> {
    document(cx, Some(input.tagging))?;
    // The tags that were authorized: `s3s` skips elements that it does not know.
    let tags = validate(cx.tags_in_body().map_err(malformed)?.into_iter(), MAX_OBJECT_TAGS)?;
    Ok(PutObjectTaggingOutput { version_id: replace(cx, tags).await? })
}

pub(super) async fn delete(cx: &Context) -> S3Result<DeleteObjectTaggingOutput> {
    Ok(DeleteObjectTaggingOutput { version_id: replace(cx, Tags::new()).await? })
}

async fn replace(cx: &Context, tags: Tags) -> S3Result<Option<String>> {
    let change = |metadata: &mut ObjectMetadata| {
        metadata.tags.clone_from(&tags);
        Ok(())
    };
    Ok(edit_version(cx, change).await?.version_id())
}

/// The tags of an `x-amz-tagging` header.
pub(super) fn parse_header(text: &str) -> S3Result<Tags> {
    let pairs = Query::parse(text)
        .ok_or_else(|| s3_error!(InvalidTag, "x-amz-tagging must be URL-encoded UTF-8"))?;
    validate(pairs.pairs(), MAX_OBJECT_TAGS)
}

pub(super) fn check_object_tags(tags: &Tags) -> S3Result<()> {
    validate(tags.iter().map(|(key, value)| (&**key, &**value)), MAX_OBJECT_TAGS).map(drop)
}

pub(super) fn check_bucket_tags(tagging: &Tagging) -> S3Result<()> {
    let pairs = tagging.tag_set.iter().map(|tag| {
        (tag.key.as_deref().unwrap_or_default(), tag.value.as_deref().unwrap_or_default())
    });
    validate(pairs, MAX_BUCKET_TAGS).map(drop)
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
        if tags.insert(key.to_owned(), value.to_owned()).is_some() {
            return Err(s3_error!(InvalidTag, "Cannot provide multiple Tags with the same key")
                .with_element("TagKey", key));
        }
    }
    Ok(tags)
}
