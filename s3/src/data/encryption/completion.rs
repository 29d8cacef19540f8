//! The steps that encryption adds to the completion of a multipart upload.
//!
//! Many clients send no SSE-C key with that request. It is required only to read the parts' checksums.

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
        rows::{Object, Upload},
        store::Store,
        uploads::Parts,
    },
};

/// None also for an SSE-C upload whose key was not sent.
pub(crate) fn unlock(
    store: &Store,
    path: ObjectPath<'_>,
    envelope: Option<&Envelope>,
    customer_key: Option<&Secret>,
) -> Result<Option<DataKey>> {
    let envelope = envelope.filter(|it| it.master_key().is_some() || customer_key.is_some());
    envelope::unlock(&store.keyring, path, envelope, customer_key)
}

/// The checksums are needed if the object's is computed from them, or if the request lists some.
pub(crate) fn reveal_parts(
    parts: &mut Parts,
    key: Option<&DataKey>,
    needs_checksums: bool,
) -> Result<()> {
    for part in parts.values_mut() {
        let is_sealed = part.encryption.as_ref().is_some_and(|it| it.digests.is_some());
        if needs_checksums && is_sealed && key.is_none() {
            return Err(Error::InvalidRequest(
                "this SSE-C upload has a checksum algorithm, or its parts are listed with checksums: \
                 send the customer key to complete it",
            ));
        }
        digests::reveal_part(part, key)?;
    }
    Ok(())
}

/// Gives the object its upload's data key, seals its digests, and returns the table for its first manifest.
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
