//! The ETags and checksums of encrypted objects and parts. They would confirm a guess at the
//! plaintext, so rows store them only encrypted with the data key.
//!
//! The row's own ETag field is then an opaque value. Clients see that value for SSE-C, and in
//! listings while a master key is missing. An object or part with decrypted digests is only for
//! responses, and must never be stored.

use std::mem;

use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};

use super::{
    envelope::{self, DataKey, Envelope, PartEnvelope},
    keyring::Keyring,
    secret::{Blob, Purpose, Salt},
};
use crate::{
    error::{Error, Result},
    metadata::{
        keys::ObjectPath,
        rows::{Checksums, Object, Part},
    },
};

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Digests {
    /// The real ETag. `None` for SSE-C, where clients see the opaque one.
    etag: Option<String>,
    #[serde(rename = "sums")]
    checksums: Checksums,
}

/// Encrypts the ETag and checksums of a new object, and gives it an opaque ETag instead.
pub fn conceal_object(object: &mut Object, key: &DataKey) -> Result<()> {
    let envelope = object.encryption.as_mut();
    let envelope = envelope.ok_or_else(|| Error::internal("the object has no data key"))?;
    let opaque = opaque_object_etag(envelope, object.upload.as_ref().map(|upload| upload.count));
    // The ETag of a multipart SSE-C object is already derived from its parts' opaque ETags.
    let is_opaque = key.is_customers && object.upload.is_some();
    let etag = if is_opaque { String::new() } else { mem::replace(&mut object.etag, opaque) };
    envelope.digests = seal(key, &[], etag, mem::take(&mut object.checksums))?;
    Ok(())
}

/// Encrypts the ETag and checksums of a new part, and gives it an opaque ETag instead.
///
/// Identical uploads of a part get the same opaque ETag, because one that timed out may still
/// replace the client's retry.
pub(crate) fn conceal_part(part: &mut Part, key: &DataKey, number: u32, salt: &Salt) -> Result<()> {
    let keyed =
        key.secret.derive(Purpose::PartEtag, &number.to_be_bytes(), part.etag.as_bytes())?;
    let etag = mem::replace(&mut part.etag, opaque_etag(&keyed.0));
    let digests = seal(key, salt, etag, mem::take(&mut part.checksums))?;
    part.encryption = Some(PartEnvelope { salt: Blob(salt.to_vec()), digests });
    Ok(())
}

/// Decrypts an object's ETag and checksums in place, for a response. Does nothing without a key.
pub fn reveal_object(object: &mut Object, key: Option<&DataKey>) -> Result<()> {
    let sealed = object.encryption.as_ref().and_then(|envelope| envelope.digests.as_ref());
    if let Some((key, sealed)) = key.zip(sealed) {
        open(key, &[], sealed)?.replace(&mut object.etag, &mut object.checksums);
    }
    Ok(())
}

/// Decrypts a part's ETag and checksums in place, for a response. Does nothing without a key.
pub fn reveal_part(part: &mut Part, key: Option<&DataKey>) -> Result<()> {
    if let (Some(key), Some(PartEnvelope { salt, digests: Some(sealed) })) = (key, &part.encryption)
    {
        open(key, &salt.0, sealed)?.replace(&mut part.etag, &mut part.checksums);
    }
    Ok(())
}

/// Returns the ETag that clients see for an object. This never needs an SSE-C key.
pub(crate) fn visible_etag(
    keyring: &Keyring,
    path: ObjectPath<'_>,
    object: &Object,
) -> Result<String> {
    let envelope = object.encryption.as_deref().filter(|it| it.master_key().is_some());
    let key = envelope::unlock(keyring, path, envelope, None)?;
    let digests = key.zip(envelope.and_then(|envelope| envelope.digests.as_ref()));
    let digests = digests.map(|(key, sealed)| open(&key, &[], sealed)).transpose()?;
    Ok(digests.and_then(|digests| digests.etag).unwrap_or_else(|| object.etag.clone()))
}

/// Returns an object's ETag for a listing. It falls back to the opaque ETag if decryption fails, so
/// that listings work without the master key; a read of the object reports the error.
pub fn listed_etag(keyring: &Keyring, path: ObjectPath<'_>, object: &Object) -> String {
    visible_etag(keyring, path, object).unwrap_or_else(|_| object.etag.clone())
}

/// Returns the opaque ETag of an encrypted object, which a rebuild can derive again. Except for
/// SSE-C it ends in a part count, so that no client mistakes it for an MD5 digest.
pub fn opaque_object_etag(envelope: &Envelope, part_count: Option<u32>) -> String {
    let etag = opaque_etag(&envelope.data_key.0);
    match envelope.master_key() {
        Some(_) => format!("{etag}-{}", part_count.unwrap_or(1)),
        None => etag,
    }
}

fn opaque_etag(random: &[u8]) -> String {
    hex_simd::encode_to_string(&digest(&SHA256, random).as_ref()[..16], hex_simd::AsciiCase::Lower)
}

fn seal(key: &DataKey, context: &[u8], etag: String, checksums: Checksums) -> Result<Option<Blob>> {
    if key.is_customers && checksums.is_empty() {
        return Ok(None);
    }
    let digests = Digests { etag: (!key.is_customers).then_some(etag), checksums };
    let json = serde_json::to_vec(&digests).map_err(Error::internal)?;
    key.secret.seal(Purpose::Digests, context, &json).map(Some)
}

fn open(key: &DataKey, context: &[u8], sealed: &Blob) -> Result<Digests> {
    let json = key.secret.open(Purpose::Digests, context, sealed);
    json.and_then(|json| serde_json::from_slice(&json).ok()).ok_or_else(|| {
        Error::Corrupt("the encrypted ETag and checksums fail authentication".to_owned())
    })
}

impl Digests {
    fn replace(self, etag: &mut String, checksums: &mut Checksums) {
        *checksums = self.checksums;
        if let Some(revealed) = self.etag {
            *etag = revealed;
        }
    }
}
