//! The listings of objects, versions and multipart uploads.

use std::sync::Arc;

use dulse_shared::wire::{Fold, Item, behind_all};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use s3s::{
    S3Result,
    dto::{
        self, CommonPrefix, DeleteMarkerEntry, ETag, EncodingType, ListMultipartUploadsInput,
        ListMultipartUploadsOutput, ListObjectVersionsInput, ListObjectVersionsOutput,
        ListObjectsInput, ListObjectsOutput, ListObjectsV2Input, ListObjectsV2Output,
        MultipartUpload, ObjectVersion,
    },
};

use super::fields::{initiator, limit, owner, time_of};
use crate::metadata::{
    buckets, codec,
    keys::{self, ObjectPath, Table},
    objects,
    rows::{NULL_VERSION, Object, ObjectSummary, Upload},
    store::Store,
    walk::Walk,
};

/// The characters that `encoding-type=url` encodes.
const NAMES: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~').remove(b'/').remove(b'*');

/// The parameters that all listings share.
struct ListQuery<'a> {
    bucket: &'a str,
    prefix: &'a str,
    delimiter: Option<&'a str>,
    /// The marker: only later keys are listed.
    after: &'a str,
    limit: i32,
    is_encoded: bool,
}

macro_rules! query {
    ($input:expr, $after:expr, $limit:expr) => {
        ListQuery {
            bucket: &$input.bucket,
            prefix: $input.prefix.as_deref().unwrap_or_default(),
            delimiter: $input.delimiter.as_deref().filter(|text| !text.is_empty()),
            after: $after,
            limit: $limit,
            is_encoded: $input
                .encoding_type
                .as_ref()
                .is_some_and(|kind| kind.as_str() == EncodingType::URL),
        }
    };
}

impl ListQuery<'_> {
    /// A name as the response has it.
    fn encode(&self, name: &str) -> String {
        match self.is_encoded {
            true => utf8_percent_encode(name, NAMES).to_string(),
            false => name.to_owned(),
        }
    }

    /// The rows of a table after the marker. Of the marker's own key, only those after the id `last`.
    fn walk<'a>(&self, store: &'a Store, table: Table, last: Option<&str>) -> Walk<'a> {
        let all = table.in_bucket(self.bucket);
        let whole = format!("{all}{}", self.prefix);
        let fold =
            self.delimiter.map(|text| Fold { behind: whole.len(), delimiter: text.to_owned() });
        let after = format!("{all}{}", self.after);
        let from = match fold.as_ref().and_then(|fold| fold.prefix_of(&after)) {
            _ if self.after.is_empty() => String::new(),
            // The marker is a common prefix, which stood for all keys under it.
            Some(prefix) if prefix == after => behind_all(prefix).unwrap_or_default(),
            _ => format!("{after}\0{}\0", last.unwrap_or("\u{10ffff}")),
        };
        store
            .walk(whole)
            .starting_at(from)
            .folded(fold)
            .page_size(self.limit.unsigned_abs() as usize + 1)
    }

    /// The object key or common prefix in a row's key.
    fn name<'a>(&self, key: &'a str) -> &'a str {
        ObjectPath::of_row(key).key
    }

    fn common(&self, key: &str) -> CommonPrefix {
        CommonPrefix { prefix: Some(self.encode(self.name(key))) }
    }
}

#[derive(Default)]
struct Listed {
    objects: Vec<dto::Object>,
    prefixes: Vec<CommonPrefix>,
    /// The last one, if there are more.
    last: Option<String>,
}

pub(super) async fn list_v2(
    store: &Store,
    input: ListObjectsV2Input,
) -> S3Result<ListObjectsV2Output> {
    let limit = limit(input.max_keys)?;
    let start_after = input.start_after.as_deref().unwrap_or_default();
    let after = input.continuation_token.as_deref().unwrap_or(start_after);
    let query = query!(input, after, limit);
    let has_owner = input.fetch_owner == Some(true);
    let Listed { objects, prefixes, last } = list(store, &query, has_owner).await?;
    Ok(ListObjectsV2Output {
        prefix: Some(query.encode(query.prefix)),
        delimiter: query.delimiter.map(|text| query.encode(text)),
        start_after: input.start_after.as_deref().map(|text| query.encode(text)),
        name: Some(input.bucket),
        max_keys: Some(limit),
        key_count: i32::try_from(objects.len() + prefixes.len()).ok(),
        continuation_token: input.continuation_token,
        is_truncated: Some(last.is_some()),
        next_continuation_token: last,
        contents: Some(objects),
        common_prefixes: Some(prefixes),
        encoding_type: input.encoding_type,
        ..ListObjectsV2Output::default()
    })
}

pub(super) async fn list_v1(store: &Store, input: ListObjectsInput) -> S3Result<ListObjectsOutput> {
    let limit = limit(input.max_keys)?;
    let after = input.marker.as_deref().unwrap_or_default();
    let query = query!(input, after, limit);
    let Listed { objects, prefixes, last } = list(store, &query, true).await?;
    Ok(ListObjectsOutput {
        // Clients take it as it is here.
        prefix: Some(query.prefix.to_owned()),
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

async fn list(store: &Store, query: &ListQuery<'_>, has_owner: bool) -> S3Result<Listed> {
    let bucket = buckets::find(store, query.bucket).await?;
    let owner = has_owner.then(|| owner(&bucket.owner));
    let (mut listed, mut last) = (Listed::default(), None::<Arc<str>>);
    let mut walk = query.walk(store, Table::Objects, None).heads_only();
    let mut left = query.limit;
    listed.objects.reserve(usize::try_from(left).unwrap_or_default());
    while left > 0
        && let Some(item) = walk.next_item().await?
    {
        left -= 1;
        last = Some(match item {
            Item::Prefix(key) => {
                listed.prefixes.push(query.common(&key));
                key.into()
            }
            Item::Row(key, row) => {
                let entry =
                    entry(query.encode(query.name(&key)), &ObjectSummary::parse(&row.value)?);
                listed.objects.push(dto::Object { owner: owner.clone(), ..entry });
                key
            }
        });
    }
    if query.limit > 0 && walk.peek().await?.is_some() {
        listed.last = last.map(|key| query.name(&key).to_owned());
    }
    Ok(listed)
}

/// Objects and their noncurrent versions, the latest first, and markers.
pub(super) async fn list_versions(
    store: &Store,
    input: ListObjectVersionsInput,
) -> S3Result<ListObjectVersionsOutput> {
    let limit = limit(input.max_keys)?;
    let after = input.key_marker.as_deref().unwrap_or_default();
    let query = query!(input, after, limit);
    let mut versions = all_versions(store, &query, input.version_id_marker.as_deref()).await?;
    let mut output = ListObjectVersionsOutput {
        prefix: Some(query.encode(query.prefix)),
        delimiter: query.delimiter.map(|text| query.encode(text)),
        key_marker: Some(query.encode(after)),
        next_key_marker: versions.next.as_ref().map(|(key, _)| query.encode(key)),
        next_version_id_marker: versions.next.take().and_then(|(_, id)| id),
        ..ListObjectVersionsOutput::default()
    };
    output.is_truncated = Some(output.next_key_marker.is_some());
    output.name = Some(input.bucket);
    output.max_keys = Some(limit);
    output.version_id_marker = input.version_id_marker;
    output.encoding_type = input.encoding_type;
    output.versions = Some(versions.versions);
    output.delete_markers = Some(versions.markers);
    output.common_prefixes = Some(versions.prefixes);
    Ok(output)
}

async fn all_versions(
    store: &Store,
    query: &ListQuery<'_>,
    after_version: Option<&str>,
) -> S3Result<ListedVersions> {
    let bucket = buckets::find(store, query.bucket).await?;
    let owner = owner(&bucket.owner);
    let mut listed = ListedVersions::default();
    let last = match after_version.filter(|_| !query.after.is_empty()) {
        Some(NULL_VERSION) => Some(null_stamp(store, query).await?),
        last => last.map(str::to_owned),
    };
    let mut current = query.walk(store, Table::Objects, None);
    let mut noncurrent = query.walk(store, Table::Versions, last.as_deref());
    // It may go on among the versions of one object.
    let mut before = last.map(|_| query.after.to_owned());
    for _ in 0..query.limit {
        let Some(item) = first_of(query, &mut current, &mut noncurrent).await? else {
            listed.next = None;
            return Ok(listed);
        };
        match item {
            Item::Prefix(key) => {
                listed.next = Some((query.name(&key).to_owned(), None));
                listed.prefixes.push(query.common(&key));
            }
            Item::Row(key, row) => {
                let name = query.name(&key).to_owned();
                let is_latest = before.as_ref() != Some(&name);
                let object: Object = codec::decode(&key, &row.value)?;
                listed.next = Some((name.clone(), Some(object.version())));
                listed.add(query.encode(&name), &object, is_latest, &owner);
                before = Some(name);
            }
        }
    }
    if first_of(query, &mut current, &mut noncurrent).await?.is_none() {
        listed.next = None;
    }
    Ok(listed)
}

/// The position of the null version among the others.
async fn null_stamp(store: &Store, query: &ListQuery<'_>) -> S3Result<String> {
    let path = ObjectPath { bucket: query.bucket, key: query.after };
    let found = objects::find_version(store, path, NULL_VERSION).await?;
    Ok(keys::version_id(found.map_or(u64::MAX, |found| found.value.stamp)))
}

pub(super) async fn list_uploads(
    store: &Store,
    input: ListMultipartUploadsInput,
) -> S3Result<ListMultipartUploadsOutput> {
    let limit = limit(input.max_uploads)?;
    let after = input.key_marker.as_deref().unwrap_or_default();
    let query = query!(input, after, limit);
    buckets::find(store, query.bucket).await?;
    let mut walk = query.walk(store, Table::Uploads, input.upload_id_marker.as_deref());
    let (mut uploads, mut prefixes, mut last) = (Vec::new(), Vec::new(), None);
    while uploads.len() + prefixes.len() < limit.unsigned_abs() as usize
        && let Some(item) = walk.next_item().await?
    {
        match item {
            Item::Prefix(key) => {
                last = Some((query.name(&key).to_owned(), None));
                prefixes.push(query.common(&key));
            }
            Item::Row(key, row) => {
                let id = keys::upload_id_of(&key).to_owned();
                last = Some((query.name(&key).to_owned(), Some(id.clone())));
                let upload = upload_entry(
                    &query.encode(query.name(&key)),
                    id,
                    &codec::decode(&key, &row.value)?,
                );
                uploads.push(upload);
            }
        }
    }
    let last = last.filter(|_| limit > 0);
    let next = match walk.peek().await? {
        Some(_) => last,
        None => None,
    };
    Ok(ListMultipartUploadsOutput {
        prefix: Some(query.encode(query.prefix)),
        delimiter: query.delimiter.map(|text| query.encode(text)),
        key_marker: Some(query.encode(after)),
        next_key_marker: next.as_ref().map(|(key, _)| query.encode(key)),
        next_upload_id_marker: next.as_ref().and_then(|(_, id)| id.clone()),
        is_truncated: Some(next.is_some()),
        bucket: Some(input.bucket),
        max_uploads: Some(limit),
        upload_id_marker: input.upload_id_marker,
        encoding_type: input.encoding_type,
        uploads: Some(uploads),
        common_prefixes: Some(prefixes),
        request_charged: None,
    })
}

#[derive(Default)]
struct ListedVersions {
    versions: Vec<ObjectVersion>,
    markers: Vec<DeleteMarkerEntry>,
    prefixes: Vec<CommonPrefix>,
    /// The last key and its version, if there are more.
    next: Option<(String, Option<String>)>,
}

impl ListedVersions {
    fn add(&mut self, key: String, object: &Object, is_latest: bool, owner: &dto::Owner) {
        let (key, version_id) = (Some(key), Some(object.version()));
        let (is_latest, owner) = (Some(is_latest), Some(owner.clone()));
        let last_modified = Some(time_of(object.stored_ms()));
        if object.is_marker {
            self.markers.push(DeleteMarkerEntry {
                is_latest,
                key,
                last_modified,
                owner,
                version_id,
            });
            return;
        }
        self.versions.push(ObjectVersion {
            key,
            version_id,
            is_latest,
            owner,
            last_modified,
            size: Some(object.size.cast_signed()),
            e_tag: Some(ETag::Strong(object.etag.clone())),
            storage_class: Some(dto::ObjectVersionStorageClass::from_static("STANDARD")),
            ..ObjectVersion::default()
        });
    }
}

/// The next of two walks by name; a current object comes before its noncurrent versions.
async fn first_of(
    query: &ListQuery<'_>,
    current: &mut Walk<'_>,
    noncurrent: &mut Walk<'_>,
) -> crate::error::Result<Option<Item>> {
    let key = |item: &Item| match item {
        Item::Row(key, _) => query.name(key).to_owned(),
        Item::Prefix(key) => query.name(key).to_owned(),
    };
    let (one, other) = (current.peek().await?.map(key), noncurrent.peek().await?.map(key));
    match (&one, &other) {
        (Some(one), Some(other)) if one > other => noncurrent.next_item().await,
        (None, _) => noncurrent.next_item().await,
        (Some(one), Some(other)) if one == other => {
            let item = current.next_item().await?;
            if matches!(item, Some(Item::Prefix(_))) {
                // Both walks have it.
                noncurrent.next_item().await?;
            }
            Ok(item)
        }
        _ => current.next_item().await,
    }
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

fn upload_entry(key: &str, id: String, upload: &Upload) -> MultipartUpload {
    MultipartUpload {
        key: Some(key.to_owned()),
        upload_id: Some(id),
        initiated: Some(time_of(upload.initiated_ms)),
        initiator: Some(initiator(&upload.initiator)),
        owner: Some(owner(&upload.initiator)),
        storage_class: Some(dto::StorageClass::from_static("STANDARD")),
        ..MultipartUpload::default()
    }
}
