//! Computes checksums whose algorithm a client first names when it completes an upload. They can be
//! verified only by reading the parts back.

use std::collections::BTreeSet;

use axum::body::to_bytes;

use super::{
    checksums::Hasher,
    encryption::segments::{self, BodyId, STORED_SEGMENT_BYTES},
    storage::Storage,
};
use crate::{
    error::{Error, Result},
    metadata::{
        encryption::envelope::DataKey,
        object::uploads::Parts,
        rows::{Checksums, Part},
    },
};

/// The maximum size of an upload that is read back to compute checksums, which equals the limit for
/// one copy. The client gets no response meanwhile.
const MAX_READ_BYTES: u64 = 5 << 30;

/// Reads the parts back, and adds a checksum for each of `algorithms` to each part. Returns the
/// checksums of the whole object.
pub(super) async fn compute(
    storage: &Storage,
    parts: &mut Parts,
    algorithms: &BTreeSet<&str>,
    key: Option<&DataKey>,
) -> Result<Checksums> {
    if parts.values().map(|part| part.size).sum::<u64>() > MAX_READ_BYTES {
        return Err(Error::InvalidRequest(
            "above 5 GiB, a checksum can be verified only if its algorithm was named in \
             CreateMultipartUpload: complete this upload without it",
        ));
    }
    let new_hasher = || Hasher::new(|name| algorithms.contains(name));
    let mut whole = new_hasher();
    for (number, part) in parts {
        let cipher =
            body_of(*number, part, key)?.map(|(body, key)| body.cipher(key)).transpose()?;
        let mut hasher = new_hasher();
        let mut offset = 0;
        for piece in &part.data {
            let (_, body) = storage.needles.read(piece.fid, None).await?;
            let mut bytes = to_bytes(body, piece.size as usize).await.map_err(Error::internal)?;
            if let Some(cipher) = &cipher {
                bytes = segments::decrypt(cipher, offset / STORED_SEGMENT_BYTES, bytes.into())?;
            }
            hasher.update(&bytes);
            whole.update(&bytes);
            offset += piece.size;
        }
        part.checksums.extend(hasher.finish());
    }
    Ok(whole.finish())
}

/// Returns the body id and the data key that decrypt a part, or `None` if the part is not
/// encrypted.
fn body_of<'a>(
    number: u32,
    part: &Part,
    key: Option<&'a DataKey>,
) -> Result<Option<(BodyId, &'a DataKey)>> {
    let salt = part.encryption.as_ref().map(|envelope| envelope.salt.0[..].try_into());
    match (salt, key) {
        (None, None) => Ok(None),
        (Some(Ok(salt)), Some(key)) => {
            Ok(Some((BodyId { part_number: number, size: part.size, salt }, key)))
        }
        (Some(_), None) => Err(Error::InvalidRequest(
            "the checksums of an SSE-C upload can be verified only with the customer key: send it",
        )),
        _ => {
            Err(Error::InvalidPart { number, cause: "its encryption is unknown: upload it again" })
        }
    }
}
