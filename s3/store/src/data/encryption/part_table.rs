//! The part table of an encrypted multipart object: the number, size and salt of each part, in
//! order.
//!
//! The table is too large for a row, so the object's first manifest holds it. The row holds its
//! HMAC, so no part can be dropped, moved, or replaced with another upload of the same part.

use ring::hmac;
use serde::{Deserialize, Serialize};

use super::segments::BodyId;
use crate::{
    error::{Error, Result},
    metadata::{
        encryption::{
            envelope::DataKey,
            secret::{Blob, Salt},
        },
        object::uploads::Parts,
        rows::Upload,
    },
};

const ENTRY_BYTES: usize = size_of::<u32>() + size_of::<u64>() + size_of::<Salt>();

/// The number, size and salt of each part of an encrypted object. It is stored as a member of the
/// manifest's JSON, which volume servers ignore.
#[derive(Serialize, Deserialize)]
pub(crate) struct PartTable {
    #[serde(rename = "part_table")]
    entries: Blob,
}

impl PartTable {
    pub(crate) fn of(parts: &Parts) -> Result<Self> {
        let mut entries = Vec::with_capacity(parts.len() * ENTRY_BYTES);
        for (&number, part) in parts {
            let salt = part.encryption.as_ref().map(|envelope| &envelope.salt.0);
            let salt = salt.filter(|salt| salt.len() == size_of::<Salt>());
            let cause = "its encryption is unknown: upload it again";
            entries.extend(number.to_be_bytes());
            entries.extend(part.size.to_be_bytes());
            entries.extend(salt.ok_or(Error::InvalidPart { number, cause })?);
        }
        Ok(Self { entries: Blob(entries) })
    }

    /// Computes the table's HMAC. Without the data key, it uses the HMAC key in the upload's row,
    /// and fails if there is none.
    pub(crate) fn tag(&self, upload: &Upload, key: Option<&DataKey>) -> Result<Blob> {
        let table_key = match (key, &upload.part_table_key) {
            (Some(key), _) => key.part_table_key()?,
            (None, Some(stored)) => stored.clone(),
            (None, None) => {
                return Err(Error::InvalidRequest(
                    "the upload cannot be completed without its SSE-C key",
                ));
            }
        };
        let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &table_key.0), &self.entries.0);
        Ok(Blob(tag.as_ref().to_vec()))
    }

    /// Parses the part table in a manifest, and returns its parts. Returns `None` unless the table
    /// matches the HMAC `tag`.
    pub(crate) fn verified(manifest: &[u8], key: &DataKey, tag: &Blob) -> Option<Vec<BodyId>> {
        let Self { entries } = serde_json::from_slice(manifest).ok()?;
        let table_key = hmac::Key::new(hmac::HMAC_SHA256, &key.part_table_key().ok()?.0);
        hmac::verify(&table_key, &entries.0, &tag.0).ok()?;
        entries.0.chunks(ENTRY_BYTES).map(parse_entry).collect()
    }

    /// Returns the offset of a part in the plaintext, by the part table in a manifest. The table is
    /// not authenticated here, but it is by every read of the object's bytes.
    pub(crate) fn offset_of(manifest: &[u8], number: u32) -> Option<u64> {
        let Self { entries } = serde_json::from_slice(manifest).ok()?;
        let mut offset: u64 = 0;
        for entry in entries.0.chunks(ENTRY_BYTES) {
            let part = parse_entry(entry)?;
            if part.part_number == number {
                return Some(offset);
            }
            offset = offset.checked_add(part.size)?;
        }
        None
    }
}

fn parse_entry(entry: &[u8]) -> Option<BodyId> {
    let (number, rest) = entry.split_first_chunk()?;
    let (size, salt) = rest.split_first_chunk()?;
    Some(BodyId {
        part_number: u32::from_be_bytes(*number),
        size: u64::from_be_bytes(*size),
        salt: salt.try_into().ok()?,
    })
}
