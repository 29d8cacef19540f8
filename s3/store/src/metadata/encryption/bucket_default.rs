//! How a new object or upload is encrypted: as its request asks, or else by its bucket's default.

use super::{
    envelope::{DataKey, Envelope, Sse},
    key_file::DEFAULT_MASTER_KEY,
};
use crate::{
    error::{Error, Result},
    metadata::{keys::ObjectPath, rows::Bucket, store::Store, xml::Element},
};

/// The name of the bucket setting that holds the default encryption.
pub const SETTING: &str = "ServerSideEncryptionConfiguration";
/// The algorithm name of SSE-S3. That of SSE-KMS follows.
pub const AES256: &str = "AES256";
pub const AWS_KMS: &str = "aws:kms";

/// Parses SSE-S3 or SSE-KMS from the algorithm and key id, as they appear in headers and in bucket
/// settings.
pub fn parse(algorithm: &str, key_id: Option<&str>) -> Result<Sse> {
    match (algorithm, key_id) {
        (AES256, None) => Ok(Sse::S3),
        (AES256, Some(_)) => {
            Err(Error::InvalidArgument("a KMS key id requires the encryption algorithm aws:kms"))
        }
        (AWS_KMS, name) => Ok(Sse::Kms(name.unwrap_or(DEFAULT_MASTER_KEY).to_owned())),
        _ => Err(Error::InvalidArgument("the encryption algorithm must be AES256 or aws:kms")),
    }
}

/// Returns a bucket's default encryption, if it has one. An unreadable setting is an error, so that
/// it cannot result in plaintext.
pub fn of(bucket: &Bucket) -> Result<Option<Sse>> {
    let Some(xml) = bucket.settings.get(SETTING) else { return Ok(None) };
    let sse = Element::parse(xml.as_bytes()).ok().and_then(|root| {
        let default = root.child("Rule")?.child("ApplyServerSideEncryptionByDefault")?;
        let key_id = default.text_of("KMSMasterKeyID").filter(|id| !id.is_empty());
        parse(default.text_of("SSEAlgorithm")?, key_id).ok()
    });
    let invalid = || Error::Corrupt(format!("the bucket's {SETTING} is invalid: set it again"));
    sse.map(Some).ok_or_else(invalid)
}

/// Creates the envelope and data key for a new object or upload. Both are `None` if it is not to be
/// encrypted.
pub fn new_envelope(
    store: &Store,
    path: ObjectPath<'_>,
    bucket: &Bucket,
    requested: Option<&Sse>,
) -> Result<(Option<Box<Envelope>>, Option<DataKey>)> {
    let sse = match requested {
        Some(requested) => Some(requested.clone()),
        None => of(bucket)?,
    };
    let Some(sse) = sse else { return Ok((None, None)) };
    let (envelope, key) = Envelope::new(&store.keyring, path, &sse)?;
    Ok((Some(Box::new(envelope)), Some(key)))
}

/// Fails if the bucket's default encryption has changed during an upload, so that the client
/// retries under the new default.
pub(crate) fn require_unchanged(earlier: &Bucket, current: &Bucket) -> Result<()> {
    if of(earlier)? == of(current)? { Ok(()) } else { Err(Error::Contention) }
}
