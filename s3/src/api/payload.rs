//! The body of an upload, with the length and checksums that its request declares.

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use futures_util::{StreamExt, TryStreamExt};
use http::HeaderMap;
use s3s::{
    S3Result, TrailingHeaders,
    dto::{ChecksumAlgorithm, StreamingBlob},
    s3_error,
    stream::ByteStream,
};

use super::checksums::algorithm_of;
use crate::{
    data::ingest::Payload,
    error::{Error, Result},
    metadata::rows::Checksums,
};

/// The most that one request uploads or copies.
pub(super) const MAX_BODY_BYTES: u64 = 5 << 30;

/// The fields that PutObject and UploadPart share.
pub(super) struct BodyFields {
    pub(super) body: Option<StreamingBlob>,
    pub(super) content_length: Option<i64>,
    pub(super) md5: Option<String>,
    pub(super) checksums: Checksums,
    pub(super) algorithm: Option<ChecksumAlgorithm>,
    pub(super) trailer: Option<TrailingHeaders>,
}

macro_rules! take_payload {
    ($request:expr) => {
        $crate::api::payload::BodyFields {
            body: $request.input.body.take(),
            content_length: $request.input.content_length,
            md5: $request.input.content_md5.take(),
            checksums: $crate::api::checksums::checksums_of!($request.input),
            algorithm: $request.input.checksum_algorithm.take(),
            trailer: $request.trailing_headers.take(),
        }
        .validate(&$request.headers)
    };
}

pub(super) use take_payload;

impl BodyFields {
    pub(super) fn validate(self, headers: &HeaderMap) -> S3Result<Payload> {
        let body = self.body.unwrap_or_else(|| s3s::Body::empty().into());
        let declared = self.content_length.and_then(|size| u64::try_from(size).ok());
        let size = body.remaining_length().exact().map(|size| size as u64).or(declared);
        let size = size.ok_or_else(|| s3_error!(MissingContentLength))?;
        if size > MAX_BODY_BYTES {
            return Err(s3_error!(EntityTooLarge, "use a multipart upload for more than 5 GiB"));
        }
        if self.md5.as_ref().is_some_and(|md5| BASE64.decode(md5).is_ok_and(|md5| md5.len() != 16))
        {
            return Err(s3_error!(
                InvalidDigest,
                "Content-MD5 must be a base64-encoded 16-byte digest"
            ));
        }
        let announced =
            headers.get_all("x-amz-trailer").iter().filter_map(|names| names.to_str().ok());
        let announced = announced.flat_map(|names| names.split(',')).filter_map(algorithm_of);
        let trailer = self.trailer.filter(|_| headers.contains_key("x-amz-trailer"));
        Ok(Payload {
            body: body.map_err(std::io::Error::other).boxed(),
            size,
            md5: self.md5,
            checksums: self.checksums,
            algorithms: announced
                .chain(self.algorithm.map(|name| name.as_str().to_owned()))
                .collect(),
            trailer: trailer.map(|trailer| Box::new(move || trailing_checksums(&trailer)) as _),
        })
    }
}

fn trailing_checksums(trailer: &TrailingHeaders) -> Result<Checksums> {
    let missing = || Error::IncompleteBody("the trailing checksum is missing".to_owned());
    let headers = trailer.take().filter(|headers| !headers.is_empty()).ok_or_else(missing)?;
    let checksums = headers.iter().filter_map(|(name, value)| {
        Some((algorithm_of(name.as_str())?, String::from_utf8_lossy(value.as_bytes()).into_owned()))
    });
    Ok(checksums.collect())
}
