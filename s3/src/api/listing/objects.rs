//! The operations ListObjects and ListObjectsV2.

use std::sync::Arc;

use dulse_shared::wire::Item;
use percent_encoding::{percent_decode_str, utf8_percent_encode};
use s3s::{
    S3Result,
    dto::{
        self, CommonPrefix, ETag, ListObjectsInput, ListObjectsOutput, ListObjectsV2Input,
        ListObjectsV2Output,
    },
};

use super::{
    metadata::ListedMetadata,
    query::{ListQuery, query},
};
use crate::{
    api::{
        context::Context,
        fields::{limit, owner, time_of},
        request::query::PATH,
    },
    metadata::{
        codec,
        encryption::digests,
        keys::{ObjectPath, Table},
        rows::{Object, ObjectSummary},
    },
};

/// Begins a continuation token that is percent-encoded. Others are the last key, as older gateways expect.
const ENCODED_TOKEN: &str = "!encoded:";

#[derive(Default)]
struct Listed {
    objects: Vec<dto::Object>,
    prefixes: Vec<CommonPrefix>,
    /// The last one, if there are more.
    last: Option<String>,
}

pub(in crate::api) async fn list_v2(
    cx: &Context,
    input: ListObjectsV2Input,
) -> S3Result<ListObjectsV2Output> {
    let limit = limit(input.max_keys)?;
    let start_after = input.start_after.as_deref().unwrap_or_default();
    let token =
        input.continuation_token.as_deref().filter(|token| !token.is_empty()).map(key_of_token);
    let after = token.as_deref().unwrap_or(start_after);
    let query = query!(input, after, limit);
    let has_owner = input.fetch_owner == Some(true);
    let Listed { objects, prefixes, last } = list(cx, &query, has_owner).await?;
    Ok(ListObjectsV2Output {
        prefix: Some(query.encode(query.prefix)),
        delimiter: query.delimiter.map(|text| query.encode(text)),
        start_after: input.start_after.as_deref().map(|text| query.encode(text)),
        name: Some(input.bucket),
        max_keys: Some(limit),
        key_count: i32::try_from(objects.len() + prefixes.len()).ok(),
        continuation_token: input.continuation_token,
        is_truncated: Some(last.is_some()),
        next_continuation_token: last.map(token_of),
        contents: Some(objects),
        common_prefixes: Some(prefixes),
        encoding_type: input.encoding_type,
        ..ListObjectsV2Output::default()
    })
}

pub(in crate::api) async fn list_v1(
    cx: &Context,
    input: ListObjectsInput,
) -> S3Result<ListObjectsOutput> {
    let limit = limit(input.max_keys)?;
    let after = input.marker.as_deref().unwrap_or_default();
    let query = query!(input, after, limit);
    let Listed { objects, prefixes, last } = list(cx, &query, true).await?;
    Ok(ListObjectsOutput {
        // botocore does not decode this field.
        prefix: Some(if fits_xml(query.prefix) {
            query.prefix.to_owned()
        } else {
            query.encode(query.prefix)
        }),
        delimiter: query.delimiter.map(|text| query.encode(text)),
        marker: Some(query.encode(after)),
        next_marker: last
            .as_deref()
            .filter(|_| input.delimiter.is_some())
            .map(|key| query.encode(key)),
        name: Some(input.bucket),
        max_keys: Some(limit),
        is_truncated: Some(last.is_some()),
        contents: Some(objects),
        common_prefixes: Some(prefixes),
        encoding_type: input.encoding_type,
        ..ListObjectsOutput::default()
    })
}

async fn list(cx: &Context, query: &ListQuery<'_>, has_owner: bool) -> S3Result<Listed> {
    let bucket = &cx.grounds.rules.bucket;
    let (mut listed, mut last) = (Listed::default(), None::<Arc<str>>);
    let mut walk = query.walk(cx.store(), Table::Objects, None);
    let mut metadata = ListedMetadata::if_requested(cx);
    let is_detailed = metadata.is_some() || (has_owner && bucket.lets_writers_own());
    let mut has_whole_rows = is_detailed;
    if !has_whole_rows {
        walk = walk.heads_only();
    }
    let mut left = query.limit;
    listed.objects.reserve(usize::try_from(left).unwrap_or_default());
    while left > 0
        && let Some(item) = walk.next_item().await?
    {
        last = Some(match item {
            Item::Prefix(key) => {
                listed.prefixes.push(query.common(&key));
                key.into()
            }
            Item::Row(key, row) => {
                let head = ObjectSummary::parse(row.value.lines().next().unwrap_or_default())?;
                if head.has_sealed_etag && !has_whole_rows {
                    walk =
                        query.walk(cx.store(), Table::Objects, None).starting_at(key.to_string());
                    has_whole_rows = true;
                    continue;
                }
                let object = is_detailed.then(|| codec::decode::<Object>(&key, &row.value));
                let details = object.transpose()?.unwrap_or_default().metadata;
                if let Some(metadata) = &mut metadata {
                    metadata.push(cx, query.name(&key), None, &details)?;
                }
                let owner = has_owner.then(|| owner(bucket.owner_of(&details)));
                let mut entry = entry(query.encode(query.name(&key)), &head);
                if head.has_sealed_etag {
                    let (path, object) =
                        (ObjectPath::of_row(&key), codec::decode(&key, &row.value)?);
                    let etag = digests::listed_etag(&cx.store().keyring, path, &object);
                    entry.e_tag = Some(ETag::Strong(etag));
                }
                listed.objects.push(dto::Object { owner, ..entry });
                key
            }
        });
        left -= 1;
    }
    if query.limit > 0 && walk.peek().await?.is_some() {
        listed.last = last.map(|key| query.name(&key).to_owned());
    }
    if let Some(metadata) = metadata {
        metadata.insert_before("</Contents>", cx);
    }
    Ok(listed)
}

/// Clients never URL-decode a token, and some trim it.
fn token_of(key: String) -> String {
    match fits_xml(&key) && key.trim() == key && !key.starts_with(ENCODED_TOKEN) {
        true => key,
        false => format!("{ENCODED_TOKEN}{}", utf8_percent_encode(&key, PATH)),
    }
}

fn key_of_token(token: &str) -> String {
    match token.strip_prefix(ENCODED_TOKEN) {
        Some(encoded) => percent_decode_str(encoded).decode_utf8_lossy().into_owned(),
        None => token.to_owned(),
    }
}

/// Whether XML 1.0 has all its characters.
fn fits_xml(text: &str) -> bool {
    text.chars().all(|char| matches!(char, '\t' | '\n' | '\r' | ' '..='\u{fffd}' | '\u{10000}'..))
}

fn entry(key: String, object: &ObjectSummary<'_>) -> dto::Object {
    dto::Object {
        key: Some(key),
        size: Some(object.size.cast_signed()),
        e_tag: Some(ETag::Strong(object.etag.to_owned())),
        last_modified: Some(time_of(object.stamp / 1_000_000)),
        storage_class: Some(dto::ObjectStorageClass::from_static("STANDARD")),
        ..dto::Object::default()
    }
}
