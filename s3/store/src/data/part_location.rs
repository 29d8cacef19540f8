//! Finding one part of a multipart object, without reading the rows of the others.
//!
//! A part's row has its size and needles, but not its offset, which is unknown until the upload is
//! completed. The offset comes from the object's manifests.

use std::ops::Range;

use dulse_shared::{id::Fid, wire::Chunk};

use super::{encryption::part_table::PartTable, storage::Storage};
use crate::{
    error::{Error, Result},
    metadata::{
        codec,
        encryption::{digests, envelope::DataKey},
        keys,
        rows::{Checksums, CompletedUpload, Object, Part},
        store::Store,
    },
};

/// Returns the byte range of one part within an object, and the part's checksums.
pub async fn locate_part(
    storage: &Storage,
    object: &Object,
    key: Option<&DataKey>,
    number: u32,
) -> Result<(Range<u64>, Checksums)> {
    let Some(upload) = &object.upload else {
        let whole = (number == 1).then(|| (0..object.size, object.checksums.clone()));
        return whole.ok_or(no_such_part(number));
    };
    let mut part = find_part(&storage.store, upload, number).await?;
    let may_be_last = number >= upload.count;
    let start = match part.data.first() {
        _ if number == 1 => Some(0),
        // Only the last part can be this small, and a manifest could cost more than its bytes.
        _ if may_be_last && part.size < storage.sizes.min_part_bytes => {
            object.size.checked_sub(part.size)
        }
        Some(_) if object.encryption.is_some() => offset_in_table(storage, object, number).await?,
        Some(first) => {
            // The estimate assumes that all parts but the last have this part's size.
            let before = u64::from(number.saturating_sub(1)).saturating_mul(part.size);
            let last_byte = object.size.saturating_sub(1);
            let estimate = if may_be_last { last_byte } else { before.min(last_byte) };
            offset_in_manifests(storage, object, first.fid, estimate).await?
        }
        None => None,
    };
    let range = start.and_then(|start| Some(start..start.checked_add(part.size)?));
    let range = range.filter(|range| range.end <= object.size).ok_or_else(|| {
        Error::Corrupt(format!(
            "the catalog row of part {number} does not match its object: run `dulse s3 check`"
        ))
    })?;
    digests::reveal_part(&mut part, key)?;
    Ok((range, part.checksums))
}

fn no_such_part(number: u32) -> Error {
    Error::InvalidPart { number, cause: "the object has no such part" }
}

async fn find_part(store: &Store, upload: &CompletedUpload, number: u32) -> Result<Part> {
    if let Some(part) = codec::get(store.catalog(), keys::part(&upload.id, number)).await? {
        return Ok(part.value);
    }
    if (1..=upload.count).contains(&number) {
        // Part numbers may have gaps, but then the highest one exceeds the number of parts.
        let above_count = keys::part(&upload.id, upload.count.saturating_add(1));
        let mut higher = store.walk(keys::parts(&upload.id)).starting_at(above_count).page_size(1);
        if higher.peek().await?.is_none() {
            return Err(Error::Corrupt(
                "the catalog lacks a part of the object: run `dulse s3 check`".to_owned(),
            ));
        }
    }
    Err(no_such_part(number))
}

/// Returns the offset of an encrypted object's part. The offsets of its manifests count ciphertext,
/// so only its part table has that.
async fn offset_in_table(storage: &Storage, object: &Object, number: u32) -> Result<Option<u64>> {
    let Some(first) = object.data.first() else { return Ok(None) };
    Ok(PartTable::offset_of(&storage.needles.manifest_json(first.fid).await?, number))
}

/// Returns the offset in an object of one of its parts' needles. The manifests nearest to the
/// `estimate` are read first, so one is enough if the parts have equal sizes.
async fn offset_in_manifests(
    storage: &Storage,
    object: &Object,
    needle: Fid,
    estimate: u64,
) -> Result<Option<u64>> {
    let mut manifests = Vec::new();
    let mut end: u64 = 0;
    for piece in &object.data {
        let start = end;
        end = start.saturating_add(piece.size);
        manifests.push((piece.fid, start..end));
    }
    manifests.sort_by_key(|(_, range)| {
        range.start.saturating_sub(estimate) + (estimate + 1).saturating_sub(range.end)
    });
    for (manifest, range) in manifests {
        if let Some(chunk) = find_chunk(&storage.needles.manifest_json(manifest).await?, needle) {
            return Ok(range.start.checked_add(chunk.offset));
        }
    }
    Ok(None)
}

/// Finds a needle's entry in a manifest. Only that entry is parsed, because parsing thousands would
/// cost as much as sending a part.
fn find_chunk(manifest: &[u8], needle: Fid) -> Option<Chunk> {
    let text = str::from_utf8(manifest).ok()?;
    let position = text.find(&format!("\"{needle}\""))?;
    let start = text.get(..position)?.rfind('{')?;
    let end = position + text.get(position..)?.find('}')?;
    serde_json::from_str(text.get(start..=end)?).ok()
}
