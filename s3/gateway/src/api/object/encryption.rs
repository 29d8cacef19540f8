//! The headers of server-side encryption. Handlers validate them, so a request is authorized first.
//!
//! No message quotes a customer's key.

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use dulse_s3_store::{
    error::{Error, Result},
    metadata::{
        encryption::{
            bucket_default::{self, AES256, AWS_KMS},
            digests,
            envelope::{self, DataKey, Envelope, Sse, Wrapping},
            key_file,
            secret::Secret,
        },
        keys::ObjectPath,
        object::uploads,
        rows::Object,
    },
};
use http::HeaderValue;
use md5::{Digest, Md5};

use crate::api::{
    context::Context,
    errors::{S3Result, s3_error},
    request::head::Head,
    response::additions::ExtraHeaders,
};

/// The header that names the encryption algorithm. Also the prefix of the other encryption headers.
const ALGORITHM: &str = "x-amz-server-side-encryption";
const KMS_KEY_ID: &str = "x-amz-server-side-encryption-aws-kms-key-id";
const CUSTOMER_ALGORITHM: &str = "x-amz-server-side-encryption-customer-algorithm";
const CUSTOMER_KEY_MD5: &str = "x-amz-server-side-encryption-customer-key-md5";
const SOURCE_PREFIX: &str = "x-amz-copy-source-server-side-encryption";

/// Whether the request has any `x-amz-server-side-encryption` header.
fn has_headers(head: &Head) -> bool {
    head.headers.keys().any(|name| name.as_str().starts_with(ALGORITHM))
}

/// The encryption that a write asks for.
pub(in crate::api) fn requested(head: &Head) -> S3Result<Option<Sse>> {
    if !has_headers(head) {
        return Ok(None);
    }
    // An empty value is probably an unset variable in the client, and must not result in plaintext.
    if head.headers.get(ALGORITHM).is_some_and(HeaderValue::is_empty) {
        return Err(s3_error!(InvalidArgument, "{ALGORITHM} must not be empty"));
    }
    match (head.header(ALGORITHM), head.header(KMS_KEY_ID), customer_key(head, ALGORITHM)?) {
        (None, None, key) => Ok(key.map(Sse::Customer)),
        (_, _, Some(_)) => {
            Err(s3_error!(InvalidArgument, "SSE-C cannot be combined with SSE-S3 or SSE-KMS"))
        }
        (None, Some(_), None) => {
            Err(s3_error!(InvalidArgument, "{KMS_KEY_ID} requires {ALGORITHM}: {AWS_KMS}"))
        }
        (Some(algorithm), key_id, None) => Ok(Some(parse(algorithm, key_id)?)),
    }
}

pub(in crate::api) fn parse(algorithm: &str, key_id: Option<&str>) -> S3Result<Sse> {
    let sse = bucket_default::parse(algorithm, key_id)?;
    key_id
        .map_or(Ok(()), key_file::check_name)
        .map_err(|cause| s3_error!(InvalidArgument, "invalid KMS key id: {cause}"))?;
    Ok(sse)
}

/// Parses and verifies the SSE-C key in the algorithm, key and key-MD5 headers with this prefix.
/// `None` if all three are absent.
fn customer_key(head: &Head, prefix: &str) -> S3Result<Option<Secret>> {
    let headers = ["algorithm", "key", "key-md5"];
    let (key, md5) = match headers.map(|name| head.header(&format!("{prefix}-customer-{name}"))) {
        [None, None, None] => return Ok(None),
        [Some(AES256), Some(key), Some(md5)] => (key, md5),
        [Some(_), Some(_), Some(_)] => {
            return Err(s3_error!(
                InvalidEncryptionAlgorithmError,
                "{prefix}-customer-algorithm must be {AES256}"
            ));
        }
        _ => {
            return Err(s3_error!(
                InvalidArgument,
                "SSE-C requires all of {prefix}-customer-algorithm, -key and -key-MD5"
            ));
        }
    };
    let key = BASE64.decode(key).ok().and_then(|key| key.try_into().ok()).map(Secret);
    let key = key.ok_or_else(|| {
        s3_error!(InvalidArgument, "{prefix}-customer-key must be a base64-encoded 256-bit key")
    })?;
    if BASE64.encode(Md5::digest(key.0)) != md5 {
        return Err(s3_error!(
            InvalidArgument,
            "{prefix}-customer-key-MD5 is not the MD5 digest of the key"
        ));
    }
    Ok(Some(key))
}

/// The SSE-C key of a read request. Rejects the headers of SSE-S3 and SSE-KMS, which are valid only
/// for writes.
pub(super) fn key_for_read(head: &Head) -> S3Result<Option<Secret>> {
    match requested(head)? {
        None => Ok(None),
        Some(Sse::Customer(key)) => Ok(Some(key)),
        Some(_) => Err(s3_error!(InvalidArgument, "{ALGORITHM} is valid only for writes: omit it")),
    }
}

/// Unwraps the data key of the object that the request reads, and decrypts the object's ETag and
/// checksums in place. `None` if the object is not encrypted.
pub(super) fn unlock(cx: &Context, object: &mut Object) -> S3Result<Option<DataKey>> {
    if object.encryption.is_none() && !has_headers(&cx.head) {
        return Ok(None);
    }
    reveal(cx, cx.path(), object, key_for_read(&cx.head)?.as_ref())
}

/// Unwraps the data key of a copy's source, and decrypts the source's ETag and checksums in place.
/// `None` if the source is not encrypted.
pub(super) fn unlock_source(
    cx: &Context,
    path: ObjectPath<'_>,
    source: &mut Object,
) -> S3Result<Option<DataKey>> {
    reveal(cx, path, source, customer_key(&cx.head, SOURCE_PREFIX)?.as_ref())
}

fn reveal(
    cx: &Context,
    path: ObjectPath<'_>,
    object: &mut Object,
    customer_key: Option<&Secret>,
) -> S3Result<Option<DataKey>> {
    let envelope = object.encryption.as_deref();
    let key = envelope::unlock(&cx.store().keyring, path, envelope, customer_key)?;
    digests::reveal_object(object, key.as_ref())?;
    Ok(key)
}

/// Validates the encryption headers of a request that continues a multipart upload, and sets the
/// response's encryption headers.
///
/// Some clients repeat the SSE-S3 and SSE-KMS headers. The master key that the upload was created
/// with still applies.
pub(super) async fn continue_upload(cx: &Context, upload_id: &str) -> S3Result<Option<Sse>> {
    let sse = requested(&cx.head)?;
    let envelope = match uploads::find(cx.store(), cx.path(), upload_id).await {
        // The operation itself reports the missing upload, unless this is a repeated completion.
        Err(Error::NoSuchUpload) => return Ok(sse),
        upload => upload?.value.encryption,
    };
    let has_master_key = envelope.as_ref().is_some_and(|it| it.master_key().is_some());
    if matches!(sse, Some(Sse::S3 | Sse::Kms(_))) && !has_master_key {
        return Err(s3_error!(
            InvalidArgument,
            "the upload was not created with SSE-S3 or SSE-KMS: send {ALGORITHM} with \
             CreateMultipartUpload"
        ));
    }
    ResponseHeaders::new(&cx.head).add(&cx.additions, envelope.as_deref())?;
    Ok(sse)
}

/// Builds the response headers that tell a client how its object is encrypted.
pub(in crate::api) struct ResponseHeaders {
    customer_key_md5: Option<String>,
}

impl ResponseHeaders {
    pub(in crate::api) fn new(head: &Head) -> Self {
        Self { customer_key_md5: head.header(CUSTOMER_KEY_MD5).map(str::to_owned) }
    }

    pub(in crate::api) fn of<'a>(&'a self, envelope: &'a Envelope) -> Vec<(&'static str, &'a str)> {
        match (&envelope.wrapped_by, &self.customer_key_md5) {
            (Wrapping::S3(_), _) => vec![(ALGORITHM, AES256)],
            (Wrapping::Kms(version), _) => vec![(ALGORITHM, AWS_KMS), (KMS_KEY_ID, &version.name)],
            (Wrapping::Customer, None) => vec![(CUSTOMER_ALGORITHM, AES256)],
            (Wrapping::Customer, Some(md5)) => {
                vec![(CUSTOMER_ALGORITHM, AES256), (CUSTOMER_KEY_MD5, md5)]
            }
        }
    }

    pub(in crate::api) fn add(
        &self,
        additions: &ExtraHeaders,
        envelope: Option<&Envelope>,
    ) -> Result<()> {
        let mut headers = envelope.into_iter().flat_map(|envelope| self.of(envelope));
        headers.try_for_each(|(name, value)| additions.set_header(name, Some(value)))
    }
}
