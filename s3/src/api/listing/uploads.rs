//! The listing of multipart uploads in progress.

use dulse_shared::wire::Item;
use s3s::{
    S3Result,
    dto::{self, ListMultipartUploadsInput, ListMultipartUploadsOutput, MultipartUpload},
};

use super::query::{ListQuery, query};
use crate::{
    api::{
        context::Context,
        fields::{initiator, limit, owner, time_of},
    },
    metadata::{
        codec,
        keys::{self, Table},
        rows::{Bucket, Upload},
    },
};

pub(in crate::api) async fn list_uploads(
    cx: &Context,
    input: ListMultipartUploadsInput,
) -> S3Result<ListMultipartUploadsOutput> {
    let limit = limit(input.max_uploads)?;
    let after = input.key_marker.as_deref().unwrap_or_default();
    let query = query!(input, after, limit);
    let mut walk = query.walk(
        cx.store(),
        Table::Uploads,
        input.upload_id_marker.as_deref().filter(|id| !id.is_empty()),
    );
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
                    &cx.grounds.rules.bucket,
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

fn upload_entry(key: &str, id: String, upload: &Upload, bucket: &Bucket) -> MultipartUpload {
    MultipartUpload {
        key: Some(key.to_owned()),
        upload_id: Some(id),
        initiated: Some(time_of(upload.initiated_ms)),
        initiator: Some(initiator(&upload.initiator)),
        owner: Some(owner(bucket.owner_of_upload(upload))),
        storage_class: Some(dto::StorageClass::from_static("STANDARD")),
        ..MultipartUpload::default()
    }
}
