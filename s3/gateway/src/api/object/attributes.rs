//! The operation GetObjectAttributes, which returns an object's ETag, checksum, size and parts.

use axum::response::Response;
use dulse_s3_store::metadata::{
    encryption::envelope::DataKey, rows::CompletedUpload, store::Store,
};

use super::{
    checksums::type_of,
    conditions::check_read,
    encryption,
    multipart::{PartsPage, parts_page},
};
use crate::api::{
    authorization::access::find_readable,
    context::Context,
    errors::{S3Result, s3_error},
    fields::limit,
    response::{
        object_headers::{describe, insert_last_modified, insert_version_id},
        xml::{Xml, respond},
    },
};

const ATTRIBUTES: [&str; 5] = ["ETag", "Checksum", "ObjectParts", "StorageClass", "ObjectSize"];
const HEADER: &str = "x-amz-object-attributes";

pub(in crate::api) async fn attributes(cx: &Context) -> S3Result<Response> {
    let after = cx.integer("x-amz-part-number-marker")?.unwrap_or(0);
    let max = cx.integer("x-amz-max-parts")?;
    if !cx.head.headers.contains_key(HEADER) {
        return Err(s3_error!(InvalidRequest, "GetObjectAttributes requires the header {HEADER}"));
    }
    let mut object = find_readable(cx, cx.path(), cx.version_id()).await?.version.value;
    let key = encryption::unlock(cx, &mut object)?;
    check_read(&cx.head, &object, &describe(&object)?)?;
    let requested = cx.declared_header(HEADER).unwrap_or_default().split(',');
    let requested: Vec<&str> = requested.map(str::trim).collect();
    if let Some(name) = requested.iter().find(|name| !ATTRIBUTES.contains(name)) {
        return Err(s3_error!(
            InvalidArgument,
            "invalid object attribute {name:?}: use {}",
            ATTRIBUTES.join(", ")
        )
        .with_argument(HEADER, name));
    }
    let is_requested = |name| requested.contains(&name);
    let parts = match object.upload.as_ref().filter(|_| is_requested("ObjectParts")) {
        Some(upload) => object_parts(cx.store(), upload, key.as_ref(), after, limit(max)?).await?,
        None => Xml::default(),
    };
    let mut response = respond("GetObjectAttributesResponse", |xml| {
        // This is the only response in which S3 returns an ETag without quotes.
        xml.optional("ETag", is_requested("ETag").then_some(&object.etag));
        if let Some(kind) = type_of(&object.checksums).filter(|_| is_requested("Checksum")) {
            xml.open("Checksum")
                .checksums(&object.checksums)
                .text("ChecksumType", kind)
                .close("Checksum");
        }
        xml.append(&parts);
        if is_requested("StorageClass") {
            xml.storage_class();
        }
        xml.optional_value("ObjectSize", is_requested("ObjectSize").then_some(object.size));
    });
    insert_last_modified(response.headers_mut(), &object)?;
    insert_version_id(response.headers_mut(), &object)?;
    Ok(response)
}

async fn object_parts(
    store: &Store,
    upload: &CompletedUpload,
    key: Option<&DataKey>,
    after: i32,
    max: i32,
) -> S3Result<Xml> {
    let PartsPage { parts, is_truncated } = parts_page(store, &upload.id, key, after, max).await?;
    let mut xml = Xml::default();
    xml.open("ObjectParts")
        .value("PartsCount", upload.count)
        .value("PartNumberMarker", after)
        .optional_value("NextPartNumberMarker", parts.last().map(|(number, _)| number))
        .value("MaxParts", max)
        .value("IsTruncated", is_truncated);
    for (number, part) in &parts {
        xml.open("Part")
            .value("PartNumber", number)
            .value("Size", part.size)
            .checksums(&part.checksums)
            .close("Part");
    }
    xml.close("ObjectParts");
    Ok(xml)
}
