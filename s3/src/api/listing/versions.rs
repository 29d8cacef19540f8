//! The operation ListObjectVersions.
//!
//! Deleting a current version moves the next one from the versions table to the objects table. Clients do
//! that between pages and during them, so a position is a key and a version, whichever table holds it.

use std::collections::BTreeMap;

use dulse_shared::wire::Item;
use s3s::{
    S3Result,
    dto::{
        self, CommonPrefix, DeleteMarkerEntry, ETag, ListObjectVersionsInput,
        ListObjectVersionsOutput, ObjectVersion,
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
    },
    metadata::{
        codec,
        encryption::digests,
        keys::{self, ObjectPath, Table},
        objects::{self, Purpose},
        rows::{Bucket, NULL_VERSION, Object},
        store::Store,
    },
};

/// Versions by key and position, in listing order. A common prefix has no version.
type Entries = BTreeMap<(String, String), Option<Object>>;

/// Objects and their noncurrent versions, the latest first, and markers.
pub(in crate::api) async fn list_versions(
    cx: &Context,
    input: ListObjectVersionsInput,
) -> S3Result<ListObjectVersionsOutput> {
    let limit = limit(input.max_keys)?;
    let after = input.key_marker.as_deref().unwrap_or_default();
    let query = query!(input, after, limit);
    let mut versions = all_versions(cx, &query, input.version_id_marker.as_deref()).await?;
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
    cx: &Context,
    query: &ListQuery<'_>,
    after_version: Option<&str>,
) -> S3Result<ListedVersions> {
    let (store, limit) = (cx.store(), query.limit.unsigned_abs() as usize);
    let bucket = &cx.grounds.rules.bucket;
    let after_version = after_version.filter(|id| !id.is_empty() && !query.after.is_empty());
    after_version.map_or(Ok(()), objects::check_version_id)?;
    let last = match after_version.filter(|_| query.shows_marker_key()) {
        Some(NULL_VERSION) => Some(null_stamp(store, query).await?),
        id => id.map(str::to_owned),
    };
    let entries = read_entries(store, query, bucket, last.as_deref()).await?;
    let mut previous = match &last {
        Some(last) if was_newest_listed(store, query, last).await? => Some(query.after),
        _ => None,
    };
    let (mut listed, mut metadata) = (ListedVersions::default(), ListedMetadata::if_requested(cx));
    let mut has_null = None;
    for ((name, _), object) in entries.iter().take(limit) {
        listed.next = Some((name.clone(), object.as_ref().map(Object::version)));
        let Some(object) = object else {
            listed.prefixes.push(CommonPrefix { prefix: Some(query.encode(name)) });
            continue;
        };
        // A second null version was overwritten between two scans.
        if !object.is_versioned && has_null.replace(name) == Some(name) {
            continue;
        }
        let owner = owner(bucket.owner_of(&object.metadata));
        listed.add(query.encode(name), object, previous.replace(name) != Some(name), &owner);
        if let Some(metadata) = metadata.as_mut().filter(|_| !object.is_marker) {
            metadata.push(cx, name, Some(&object.version()), &object.metadata)?;
        }
    }
    listed.next.take_if(|_| entries.len() <= limit);
    if let Some(metadata) = metadata {
        metadata.insert_before("</Version>", cx);
    }
    Ok(listed)
}

/// More than a page if there is more. The objects table is read twice, to see moves in either direction.
async fn read_entries(
    store: &Store,
    query: &ListQuery<'_>,
    bucket: &Bucket,
    last: Option<&str>,
) -> S3Result<Entries> {
    let tables: &[Table] = match bucket.versioning {
        Some(_) => &[Table::Objects, Table::Versions, Table::Objects],
        None => &[Table::Objects],
    };
    let mut entries = Entries::new();
    for table in tables {
        let (mut walk, mut count) = (query.walk(store, *table, last), 0);
        while count <= query.limit
            && let Some(item) = walk.next_item().await?
        {
            let (name, object) = match &item {
                Item::Prefix(key) => (query.name(key), None),
                Item::Row(key, row) => {
                    let mut object = codec::decode::<Object>(key, &row.value)?;
                    object.etag =
                        digests::listed_etag(&store.keyring, ObjectPath::of_row(key), &object);
                    (query.name(key), Some(object))
                }
            };
            let position = object.as_ref().map(|it| keys::version_id(it.stamp)).unwrap_or_default();
            if name != query.after || last.is_none_or(|last| *position > *last) {
                entries.insert((name.to_owned(), position), object);
                count += 1;
            }
        }
    }
    Ok(entries)
}

/// Whether the newest version of the marker's key is on an earlier page.
async fn was_newest_listed(store: &Store, query: &ListQuery<'_>, last: &str) -> S3Result<bool> {
    let path = ObjectPath { bucket: query.bucket, key: query.after };
    let history = objects::read_history(&mut store.begin(), path, Purpose::Remove).await?;
    Ok(history.newest().is_some_and(|newest| *keys::version_id(newest.value.stamp) <= *last))
}

/// The position of the null version among the others.
async fn null_stamp(store: &Store, query: &ListQuery<'_>) -> S3Result<String> {
    let path = ObjectPath { bucket: query.bucket, key: query.after };
    let found = objects::find_version(store, path, NULL_VERSION).await?;
    Ok(keys::version_id(found.map_or(u64::MAX, |found| found.value.stamp)))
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
