//! Object tags: their limits, and the operations on them.

use s3s::{S3Request, S3Result, dto::*, s3_error};

use super::{
    access::find_readable,
    fields::{access_key, path_of},
    query,
    xml_body::document,
};
use crate::gateway::Gateway;
use crate::metadata::{
    keys::ObjectPath,
    objects,
    rows::{ObjectMetadata, Tags},
    store::Store,
};

const MAX_TAGS: usize = 10;
const MAX_KEY_CHARS: usize = 128;
const MAX_VALUE_CHARS: usize = 256;

pub(super) async fn get(
    gateway: &Gateway,
    request: S3Request<GetObjectTaggingInput>,
) -> S3Result<GetObjectTaggingOutput> {
    let input = &request.input;

    let object =
        find_readable(gateway, access_key(&request), path_of!(input), input.version_id.as_deref())
            .await?;
    let version_id = object.version_id();
    let tags = object
        .metadata
        .tags
        .into_iter()
        .map(|(key, value)| Tag { key: Some(key), value: Some(value) });
    Ok(GetObjectTaggingOutput { tag_set: tags.collect(), version_id })
}

pub(super) async fn put(
    store: &Store,
    request: S3Request<PutObjectTaggingInput>,
) -> S3Result<PutObjectTaggingOutput> {
    let (input, Tagging { tag_set }) = (&request.input, document(&request)?);
    let tags = validate(
        tag_set.into_iter().map(|tag| (tag.key.unwrap_or_default(), tag.value.unwrap_or_default())),
    )?;
    let version_id = replace(store, path_of!(input), input.version_id.as_deref(), tags).await?;
    Ok(PutObjectTaggingOutput { version_id })
}

pub(super) async fn delete(
    store: &Store,
    input: DeleteObjectTaggingInput,
) -> S3Result<DeleteObjectTaggingOutput> {
    let version_id =
        replace(store, path_of!(input), input.version_id.as_deref(), Tags::new()).await?;
    Ok(DeleteObjectTaggingOutput { version_id })
}

async fn replace(
    store: &Store,
    path: ObjectPath<'_>,
    version: Option<&str>,
    tags: Tags,
) -> S3Result<Option<String>> {
    let change = |metadata: &mut ObjectMetadata| {
        metadata.tags.clone_from(&tags);
        Ok(())
    };
    Ok(objects::edit(store, path, version, change).await?.version_id())
}

/// The tags of an `x-amz-tagging` header.
pub(super) fn parse_header(text: &str) -> S3Result<Tags> {
    if percent_encoding::percent_decode_str(text).decode_utf8().is_err() {
        return Err(s3_error!(InvalidTag, "x-amz-tagging must be URL-encoded UTF-8"));
    }
    validate(
        query::parameters(&text.replace('+', " ")).map(|(key, value)| (key.into(), value.into())),
    )
}

fn validate(pairs: impl Iterator<Item = (String, String)>) -> S3Result<Tags> {
    let mut tags = Tags::new();
    for (key, value) in pairs {
        let fits = (1..=MAX_KEY_CHARS).contains(&key.chars().count())
            && value.chars().count() <= MAX_VALUE_CHARS;
        if !fits || tags.len() == MAX_TAGS {
            let text = "at most 10 tags, with keys of 1 to 128 and values of up to 256 characters";
            return Err(s3_error!(InvalidTag, "{text}"));
        }
        if tags.insert(key, value).is_some() {
            return Err(s3_error!(InvalidTag, "tag keys must be unique"));
        }
    }
    Ok(tags)
}
