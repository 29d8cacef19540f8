//! The error for a signature that does not match its request.

use crate::api::{
    errors::{S3Error, s3_error},
    request::head::Head,
};

pub(crate) fn mismatch(head: &Head) -> S3Error {
    s3_error!(
        SignatureDoesNotMatch,
        "the signature does not match the request: check the secret key, and that no proxy changes \
         the path or a signed header (SigV2 always signs Content-Type). The server received Host {:?} and path {:?}",
        head.header("host").unwrap_or_default(),
        head.uri.path()
    )
}
