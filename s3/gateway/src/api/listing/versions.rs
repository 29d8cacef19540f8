//! The operation ListObjectVersions, which merges two catalog tables.
//!
//! Deleting a current version moves the next one from the versions table to the objects table.
//! Clients do that between and during pages, so a listing's position is a key and a version,
//! whichever table holds it.

use std::collections::BTreeMap;

use axum::response::Response;
use dulse_s3_store::metadata::{
    codec,
    encryption::digests,
    keys::{self, ObjectPath, Table},
    object::objects::{self, Purpose},
    rows::{Bucket, NULL_VERSION, Object},
    store::Store,
};
use dulse_shared::wire::Item;

use super::{document::Page, metadata, query::ListQuery};
use crate::api::{context::Context, errors::S3Result, response::xml::Xml};

/// Versions by key and position, in listing order. A common prefix has no version.
type Entries = BTreeMap<(String, String), Option<Object>>;

#[derive(Default)]
struct ListedVersions {
    page: Page,
    /// The page's last key and its version id, if the listing is truncated.
    next: Option<(String, Option<String>)>,
}

/// ListObjectVersions. Versions and delete markers form one sequence, ordered by key and then
/// newest first. Clients rely on that order to tell which version a delete marker hides.
pub(in crate::api) async fn list_versions(cx: &Context) -> S3Result<Response> {
    let parameters = &cx.head.query;
    let query = ListQuery::of(cx, parameters.get("key-marker").unwrap_or_default(), "max-keys")?;
    let after_version = parameters.get("version-id-marker");
    let ListedVersions { page, next } = all_versions(cx, &query, after_version).await?;
    let mut head = Xml::default();
    head.text("Name", query.bucket)
        .text("Prefix", &query.encode(query.prefix))
        .text("KeyMarker", &query.encode(query.after))
        .text("VersionIdMarker", after_version.unwrap_or_default())
        .optional("NextKeyMarker", next.as_ref().map(|(key, _)| query.encode(key)))
        .optional("NextVersionIdMarker", next.as_ref().and_then(|(_, id)| id.as_ref()))
        .value("MaxKeys", query.limit);
    Ok(page.respond("ListVersionsResult", head, &query, next.is_some()))
}

async fn all_versions(
    cx: &Context,
    query: &ListQuery<'_>,
    after_version: Option<&str>,
) -> S3Result<ListedVersions> {
    let store = cx.store();
    let limit = query.limit.unsigned_abs() as usize;
    let bucket = &cx.auth_state.rules.bucket;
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
    let mut listed = ListedVersions::default();
    let mut has_null = None;
    for ((name, _), object) in entries.iter().take(limit) {
        listed.next = Some((name.clone(), object.as_ref().map(Object::version)));
        let Some(object) = object else {
            listed.page.add_prefix(&query.encode(name));
            continue;
        };
        // A second null version was overwritten between two scans.
        if !object.is_versioned && has_null.replace(name) == Some(name) {
            continue;
        }
        let is_latest = previous.replace(name) != Some(name);
        write_version(&mut listed.page.entries, cx, query, name, object, is_latest)?;
    }
    listed.next.take_if(|_| entries.len() <= limit);
    Ok(listed)
}

fn write_version(
    xml: &mut Xml,
    cx: &Context,
    query: &ListQuery<'_>,
    key: &str,
    object: &Object,
    is_latest: bool,
) -> S3Result<()> {
    let id = object.version();
    let owner = cx.auth_state.rules.bucket.owner_of(&object.metadata);
    let element = if object.is_marker { "DeleteMarker" } else { "Version" };
    xml.open(element)
        .text("Key", &query.encode(key))
        .text("VersionId", &id)
        .value("IsLatest", is_latest)
        .time("LastModified", object.stored_ms());
    if object.is_marker {
        xml.user("Owner", owner);
    } else {
        xml.etag(&object.etag).value("Size", object.size).user("Owner", owner).storage_class();
        if metadata::is_requested(cx) {
            metadata::describe(xml, cx, key, Some(&id), &object.metadata)?;
        }
    }
    xml.close(element);
    Ok(())
}

/// Reads the entries after the marker: more than one page's worth if the listing is truncated. The
/// objects table is read both before and after the versions table, so that a version that moves
/// between them is not missed.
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
        let mut walk = query.walk(store, *table, last);
        let mut count = 0;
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

/// The version id that the marker key's null version sorts as, derived from its timestamp.
async fn null_stamp(store: &Store, query: &ListQuery<'_>) -> S3Result<String> {
    let path = ObjectPath { bucket: query.bucket, key: query.after };
    let found = objects::find_version(store, path, NULL_VERSION).await?;
    Ok(keys::version_id(found.map_or(u64::MAX, |found| found.value.stamp)))
}
