//! The steps that encryption adds to the completion of a multipart upload.
//!
//! Many clients send no SSE-C key with that request. `reveal_parts` says when it is required.

use super::part_table::PartTable;
use crate::{
    error::{Error, Result},
    metadata::{
        encryption::{
            digests,
            envelope::{self, DataKey, Envelope},
            secret::Secret,
        },
        keys::ObjectPath,
        object::uploads::Parts,
        rows::{Object, Part, Upload},
        store::Store,
    },
};

/// Unwraps an upload's data key. Returns `None` if the upload is not encrypted, or if it uses SSE-C
/// and the client sent no key.
pub fn unlock(
    store: &Store,
    path: ObjectPath<'_>,
    envelope: Option<&Envelope>,
    customer_key: Option<&Secret>,
) -> Result<Option<DataKey>> {
    let envelope = envelope.filter(|it| it.master_key().is_some() || customer_key.is_some());
    envelope::unlock(&store.keyring, path, envelope, customer_key)
}

/// Decrypts the parts' ETags and checksums, and fails if that needs an SSE-C key that was not sent.
/// `needs_checksums` is true if the object's checksum is computed from the parts', or if the
/// request lists any.
///
/// Ceph requires the key for every SSE-C upload, and AWS only for one with a checksum algorithm.
/// Clients rely on AWS's rule when they upload all parts or copy all parts. If only some parts have
/// a checksum, the key is required as on Ceph, whose test suite expects that.
pub(crate) fn reveal_parts(
    parts: &mut Parts,
    key: Option<&DataKey>,
    needs_checksums: bool,
) -> Result<()> {
    let is_sealed = |part: &&Part| part.encryption.as_ref().is_some_and(|it| it.digests.is_some());
    let sealed = parts.values().filter(is_sealed).count();
    if key.is_none() && sealed > 0 && (needs_checksums || sealed < parts.len()) {
        return Err(Error::InvalidRequest(
            "this SSE-C upload has a checksum algorithm, its parts are listed with checksums, or only \
             some of them have one: send the customer key to complete it",
        ));
    }
    for part in parts.values_mut() {
        digests::reveal_part(part, key)?;
    }
    Ok(())
}

/// Gives the object its upload's data key and encrypts its ETag and checksums. Returns the part
/// table for its first manifest, or `None` if the upload is not encrypted.
pub(crate) fn conceal(
    object: &mut Object,
    upload: &Upload,
    parts: &Parts,
    key: Option<&DataKey>,
) -> Result<Option<PartTable>> {
    let Some(mut envelope) = upload.encryption.clone() else { return Ok(None) };
    let table = PartTable::of(parts)?;
    envelope.part_table_tag = Some(table.tag(upload, key)?);
    object.encryption = Some(envelope);
    if let Some(key) = key {
        digests::conceal_object(object, key)?;
    }
    Ok(Some(table))
}

/// Fails if a part was stored in plaintext just as its upload inherited an encryption.
pub(crate) fn check_parts(parts: &Parts, upload: &Upload) -> Result<()> {
    match parts.iter().find(|(_, part)| upload.encryption.is_some() && part.encryption.is_none()) {
        Some((&number, _)) => Err(Error::InvalidPart {
            number,
            cause: "it is not encrypted like its upload: upload it again",
        }),
        None => Ok(()),
    }
}
