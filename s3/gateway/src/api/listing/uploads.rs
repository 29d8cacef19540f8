//! The listing of multipart uploads in progress.

use axum::response::Response;
use dulse_s3_store::metadata::{
    codec,
    keys::{self, Table},
    rows::{Bucket, Upload},
};
use dulse_shared::wire::Item;

use super::{document::Page, query::ListQuery};
use crate::api::{
    context::Context, errors::S3Result, object::checksums::checksum_type, response::xml::Xml,
};

pub(in crate::api) async fn list_uploads(cx: &Context) -> S3Result<Response> {
    let parameters = &cx.head.query;
    let query = ListQuery::of(cx, parameters.get("key-marker").unwrap_or_default(), "max-uploads")?;
    let after_id = parameters.get("upload-id-marker").filter(|id| !id.is_empty());
    let mut walk = query.walk(cx.store(), Table::Uploads, after_id);
    let mut page = Page::default();
    let mut count = 0;
    let mut last_key = String::new();
    let mut last_id = String::new();
    while count < query.limit
        && let Some(item) = walk.next_item().await?
    {
        (last_key, last_id) = match item {
            Item::Prefix(key) => {
                let name = query.encode(query.name(&key));
                page.add_prefix(&name);
                (name.into_owned(), String::new())
            }
            Item::Row(key, row) => {
                let name = query.encode(query.name(&key));
                let id = keys::upload_id_of(&key);
                let upload = codec::decode(&key, &row.value)?;
                write_upload(&mut page.entries, &name, id, &upload, &cx.auth_state.rules.bucket);
                (name.into_owned(), id.to_owned())
            }
        };
        count += 1;
    }
    let is_truncated = count > 0 && walk.peek().await?.is_some();
    // AWS sends all four markers, on the last page too.
    let mut head = Xml::default();
    head.text("Bucket", query.bucket)
        .text("KeyMarker", &query.encode(query.after))
        .text("UploadIdMarker", after_id.unwrap_or_default())
        .text("NextKeyMarker", &last_key)
        .text("NextUploadIdMarker", &last_id)
        .text("Prefix", &query.encode(query.prefix))
        .value("MaxUploads", query.limit);
    Ok(page.respond("ListMultipartUploadsResult", head, &query, is_truncated))
}

fn write_upload(xml: &mut Xml, key: &str, id: &str, upload: &Upload, bucket: &Bucket) {
    xml.open("Upload")
        .text("Key", key)
        .text("UploadId", id)
        .user("Initiator", &upload.initiator)
        .user("Owner", bucket.owner_of_upload(upload))
        .storage_class()
        .time("Initiated", upload.initiated_ms);
    if let Some((algorithm, is_composite)) = &upload.checksum {
        xml.text("ChecksumAlgorithm", algorithm).text("ChecksumType", checksum_type(*is_composite));
    }
    xml.close("Upload");
}
