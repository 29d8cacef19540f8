//! The operations ListObjects and ListObjectsV2.

use std::sync::Arc;

use axum::response::Response;
use dulse_s3_store::metadata::{
    codec,
    encryption::digests,
    keys::{ObjectPath, Table},
    rows::{Object, ObjectSummary},
    xml::fits_xml,
};
use dulse_shared::wire::Item;
use percent_encoding::{percent_decode_str, utf8_percent_encode};

use super::{document::Page, metadata, query::ListQuery};
use crate::api::{context::Context, errors::S3Result, request::query::PATH, response::xml::Xml};

/// The prefix of a percent-encoded continuation token. Any other token is simply the last key, as
/// older gateways expect.
const ENCODED_TOKEN: &str = "!encoded:";

#[derive(Default)]
struct ObjectsPage {
    page: Page,
    count: i32,
    /// The page's last key or common prefix, if the listing is truncated.
    last: Option<String>,
}

pub(in crate::api) async fn list_v2(cx: &Context) -> S3Result<Response> {
    let parameters = &cx.head.query;
    let start_after = parameters.get("start-after");
    let token = parameters.get("continuation-token");
    let last_key = token.filter(|token| !token.is_empty()).map(key_of_token);
    let after = last_key.as_deref().or(start_after).unwrap_or_default();
    let query = ListQuery::of(cx, after, "max-keys")?;
    let ObjectsPage { page, count, last } = list(cx, &query, cx.switch("fetch-owner")?).await?;
    let mut head = Xml::default();
    head.text("Name", query.bucket)
        .text("Prefix", &query.encode(query.prefix))
        .optional("StartAfter", start_after.map(|key| query.encode(key)))
        .optional("ContinuationToken", token)
        .optional("NextContinuationToken", last.as_deref().map(token_of))
        .value("KeyCount", count)
        .value("MaxKeys", query.limit);
    Ok(page.respond("ListBucketResult", head, &query, last.is_some()))
}

pub(in crate::api) async fn list_v1(cx: &Context) -> S3Result<Response> {
    let parameters = &cx.head.query;
    let query = ListQuery::of(cx, parameters.get("marker").unwrap_or_default(), "max-keys")?;
    let ObjectsPage { page, last, .. } = list(cx, &query, true).await?;
    // Java's SDK decodes `Prefix` and requests the next page with it. botocore does not decode it,
    // so it is left unencoded whenever decoding would not change it.
    let is_plain = fits_xml(query.prefix) && !query.prefix.contains(['%', '+']);
    let prefix = if is_plain { query.prefix.into() } else { query.encode(query.prefix) };
    let next_marker = last.as_deref().filter(|_| parameters.has("delimiter"));
    let mut head = Xml::default();
    head.text("Name", query.bucket)
        .text("Prefix", &prefix)
        .text("Marker", &query.encode(query.after))
        .optional("NextMarker", next_marker.map(|key| query.encode(key)))
        .value("MaxKeys", query.limit);
    Ok(page.respond("ListBucketResult", head, &query, last.is_some()))
}

async fn list(cx: &Context, query: &ListQuery<'_>, has_owner: bool) -> S3Result<ObjectsPage> {
    let bucket = &cx.auth_state.rules.bucket;
    let mut listed = ObjectsPage::default();
    let mut last = None::<Arc<str>>;
    let mut walk = query.walk(cx.store(), Table::Objects, None);
    let has_metadata = metadata::is_requested(cx);
    let is_detailed = has_metadata || (has_owner && bucket.lets_writers_own());
    let mut has_whole_rows = is_detailed;
    if !has_whole_rows {
        walk = walk.heads_only();
    }
    while listed.count < query.limit
        && let Some(item) = walk.next_item().await?
    {
        last = Some(match item {
            Item::Prefix(key) => {
                listed.page.add_prefix(&query.encode(query.name(&key)));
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
                let object = (is_detailed || head.has_sealed_etag)
                    .then(|| codec::decode::<Object>(&key, &row.value));
                let name = query.name(&key);
                let object = object.transpose()?.unwrap_or_default();
                let opened_etag = head.has_sealed_etag.then(|| {
                    digests::listed_etag(&cx.store().keyring, ObjectPath::of_row(&key), &object)
                });
                let xml = listed.page.entries.open("Contents");
                xml.text("Key", &query.encode(name))
                    .time("LastModified", head.stamp / 1_000_000)
                    .etag(opened_etag.as_deref().unwrap_or(head.etag))
                    .value("Size", head.size);
                if has_owner {
                    xml.user("Owner", bucket.owner_of(&object.metadata));
                }
                xml.storage_class();
                if has_metadata {
                    metadata::describe(xml, cx, name, None, &object.metadata)?;
                }
                xml.close("Contents");
                key
            }
        });
        listed.count += 1;
    }
    if query.limit > 0 && walk.peek().await?.is_some() {
        listed.last = last.map(|key| query.name(&key).to_owned());
    }
    Ok(listed)
}

/// The continuation token for a key. It contains nothing that XML escapes or that a client could
/// trim, because DuckDB sends it back without unescaping it.
fn token_of(key: &str) -> String {
    match utf8_percent_encode(key, PATH).to_string() {
        plain if plain == key => plain,
        encoded => format!("{ENCODED_TOKEN}{encoded}"),
    }
}

fn key_of_token(token: &str) -> String {
    match token.strip_prefix(ENCODED_TOKEN) {
        Some(encoded) => percent_decode_str(encoded).decode_utf8_lossy().into_owned(),
        None => token.to_owned(),
    }
}
