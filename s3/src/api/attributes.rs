//! GetObjectAttributes: what is known of an object, its parts among it.

use s3s::{
    S3Result,
    dto::{
        self, ETag, GetObjectAttributesInput, GetObjectAttributesOutput, GetObjectAttributesParts,
        ObjectAttributes, ObjectPart,
    },
    s3_error,
};

use super::{
    access::find_readable,
    checksums::{set_checksums, type_of},
    conditions::check_read,
    context::Context,
    encryption,
    errors::ErrorElements,
    fields::{limit, time_of},
    multipart::{PartsPage, parts_page},
};
use crate::metadata::{encryption::envelope::DataKey, rows::CompletedUpload, store::Store};

const ATTRIBUTES: [&str; 5] = ["ETag", "Checksum", "ObjectParts", "StorageClass", "ObjectSize"];

pub(super) async fn attributes(
    cx: &Context,
    input: GetObjectAttributesInput,
) -> S3Result<GetObjectAttributesOutput> {
    let mut object = find_readable(cx, cx.path(), cx.version_id()).await?.version.value;
    let key = encryption::unlock(cx, &mut object)?;
    check_read(&cx.head, &object)?;
    let requested =
        input.object_attributes.iter().flat_map(|requested| requested.as_str().split(','));
    let requested: Vec<&str> = requested.map(str::trim).collect();
    if let Some(name) = requested.iter().find(|name| !ATTRIBUTES.contains(name)) {
        return Err(s3_error!(
            InvalidArgument,
            "invalid object attribute {name:?}: use {}",
            ATTRIBUTES.join(", ")
        )
        .with_argument("x-amz-object-attributes", name));
    }
    // Here alone, S3 gives an ETag without quotes.
    cx.additions.edit_xml(|xml| xml.replace("<ETag>\"", "<ETag>").replace("\"</ETag>", "</ETag>"));
    let is_requested = |name: &str| requested.contains(&name);
    let checksum =
        (is_requested(ObjectAttributes::CHECKSUM) && !object.checksums.is_empty()).then(|| {
            let checksum_type = type_of(&object.checksums);
            let mut checksum = dto::Checksum { checksum_type, ..dto::Checksum::default() };
            set_checksums!(object.checksums, checksum);
            checksum
        });
    let object_parts = match &object.upload {
        Some(parts) if is_requested(ObjectAttributes::OBJECT_PARTS) => {
            Some(object_parts(cx.store(), parts, key.as_ref(), &input).await?)
        }
        _ => None,
    };
    let storage_class = dto::StorageClass::from_static(dto::StorageClass::STANDARD);
    Ok(GetObjectAttributesOutput {
        checksum,
        object_parts,
        e_tag: is_requested(ObjectAttributes::ETAG).then(|| ETag::Strong(object.etag.clone())),
        last_modified: Some(time_of(object.stored_ms())),
        object_size: is_requested(ObjectAttributes::OBJECT_SIZE)
            .then_some(object.size.cast_signed()),
        storage_class: is_requested(ObjectAttributes::STORAGE_CLASS).then_some(storage_class),
        version_id: object.version_id(),
        ..GetObjectAttributesOutput::default()
    })
}

async fn object_parts(
    store: &Store,
    upload: &CompletedUpload,
    key: Option<&DataKey>,
    input: &GetObjectAttributesInput,
) -> S3Result<GetObjectAttributesParts> {
    let (after, max) = (input.part_number_marker.unwrap_or(0), limit(input.max_parts)?);
    let PartsPage { parts, is_truncated } = parts_page(store, &upload.id, key, after, max).await?;
    let entries = parts.iter().map(|(number, part)| {
        let mut entry = ObjectPart {
            part_number: Some(*number),
            size: Some(part.size.cast_signed()),
            ..ObjectPart::default()
        };
        set_checksums!(part.checksums, entry);
        entry
    });
    Ok(GetObjectAttributesParts {
        parts: Some(entries.collect()),
        is_truncated: Some(is_truncated),
        max_parts: Some(max),
        part_number_marker: Some(after),
        next_part_number_marker: parts.last().map(|(number, _)| *number),
        total_parts_count: Some(upload.count.cast_signed()),
    })
}
