//! The content of a request body: its data without `aws-chunked` framing, and the size and
//! checksums that the request declares.

use std::{io, sync::Arc};

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use bytes::Bytes;
use dulse_s3_store::{
    data::{
        checksums::{self, Hasher},
        ingest::Payload,
    },
    metadata::rows::Checksums,
    protocol::sha256::Sha256,
};
use futures_util::{
    StreamExt,
    stream::{self, BoxStream},
};
use md5::Digest;
use parking_lot::Mutex;

use super::{
    body::RequestBody,
    chunked::{Decoder, Trailer},
    head::Head,
    operation::{BodyKind, Operation},
};
use crate::api::{
    errors::{S3Result, s3_error},
    object::checksums::{checksum_header, collect_checksums, parse_algorithm},
    signing::sigv4::{CONTENT_SHA256, ChunkVerifier, UNSIGNED_PAYLOAD},
};

/// The maximum number of bytes that one request can upload or copy.
pub(crate) const MAX_BODY_BYTES: u64 = 5 << 30;
const DECODED_LENGTH: &str = "x-amz-decoded-content-length";
const CHECKSUM_PREFIX: &str = "x-amz-checksum-";

pub(crate) type Data = BoxStream<'static, io::Result<Bytes>>;

pub(crate) struct Content {
    pub(crate) size: Option<u64>,
    md5: Option<String>,
    checksums: Checksums,
    /// The algorithms of further checksums to compute, whose values the headers do not give.
    algorithms: Vec<String>,
    reader: Reader,
}

struct Reader {
    body: RequestBody,
    pending: Bytes,
    decoder: Option<Decoder>,
    /// The running SHA-256 of the body, and the hex digest that `x-amz-content-sha256` declares.
    sha256: Option<(Sha256, String)>,
    /// The checksum algorithms that `x-amz-trailer` announces. Their values are in `trailing` once
    /// the body has been read.
    announced: Vec<String>,
    trailing: Arc<Mutex<Checksums>>,
}

impl Content {
    pub(crate) fn new(
        head: &Head,
        operation: &Operation,
        body: RequestBody,
        verifier: Option<ChunkVerifier>,
    ) -> S3Result<Self> {
        let md5 = head.header("content-md5").map(str::to_owned);
        let is_invalid = match &md5 {
            Some(md5) => !BASE64.decode(md5).is_ok_and(|md5| md5.len() == 16),
            // Some SigV2 clients send every header that they sign, also when there is no body.
            None => {
                head.headers.contains_key("content-md5")
                    && (operation.body == BodyKind::Data || body.length != Some(0))
            }
        };
        if is_invalid {
            return Err(s3_error!(
                InvalidDigest,
                "Content-MD5 must be a base64-encoded 16-byte digest"
            )
            .with_element("Content-MD5", md5.unwrap_or_default()));
        }
        let of_body = |name: &str| head.header(name).filter(|_| !operation.takes_header(name));
        let checksums = collect_checksums(|algorithm| of_body(&checksum_header(algorithm)));
        let reader = Reader::new(head, body, verifier)?;
        let named = ["x-amz-sdk-checksum-algorithm", "x-amz-checksum-algorithm"];
        let mut algorithms = named
            .into_iter()
            .filter_map(of_body)
            .map(parse_algorithm)
            .collect::<S3Result<Vec<_>>>()?;
        algorithms.extend(reader.announced.iter().cloned());
        let size = reader.declared_size(head, operation)?;
        Ok(Self { size, md5, checksums, algorithms, reader })
    }

    /// Converts the content into an upload's payload, whose length and checksums are verified as it
    /// is stored.
    ///
    /// An upload needs its length first, so a body that declares none is passed to `measure`, which
    /// returns it with its size.
    pub(crate) async fn into_payload<F: Future<Output = S3Result<(Data, u64)>>>(
        self,
        measure: impl FnOnce(Data) -> F,
    ) -> S3Result<Payload> {
        let Self { size, md5, checksums, algorithms, reader } = self;
        let trailing = reader.trailing.clone();
        let (body, size) = match size {
            Some(size) => (reader.into_stream(), check_size(size)?),
            None => Box::pin(measure(reader.into_stream())).await?,
        };
        Ok(Payload {
            body,
            size,
            md5,
            checksums,
            algorithms,
            trailer: Some(Box::new(move || Ok(trailing.lock().clone()))),
            on_version: None,
            authorized_rows: None,
            source_needles: None,
            sse: None,
        })
    }

    /// Reads the body, and returns whether it is empty. The Java SDK sends a checksum even with an
    /// empty body.
    pub(crate) async fn ends_at_once(mut self) -> S3Result<bool> {
        if self.reader.body.length == Some(0) {
            (self.reader.decoder, self.reader.announced, self.size) = (None, Vec::new(), None);
        }
        // S3 does not define Content-MD5 for these operations.
        Ok(Self { md5: None, ..self }.read(0).await?.is_some())
    }

    /// Reads the whole content and verifies its length and checksums. `None` if it is longer than
    /// `limit`.
    pub(crate) async fn read(mut self, limit: u64) -> S3Result<Option<Vec<u8>>> {
        let mut content = Vec::new();
        while let Some(data) = self.reader.next().await? {
            if (content.len() + data.len()) as u64 > limit {
                return Ok(None);
            }
            content.extend_from_slice(&data);
        }
        if self.size.is_some_and(|size| size != content.len() as u64) {
            return Err(s3_error!(
                IncompleteBody,
                "the request body is shorter than its declared length"
            ));
        }
        if let Some(md5) = &self.md5 {
            checksums::verify_one("Content-MD5", md5, &BASE64.encode(md5::Md5::digest(&content)))?;
        }
        for expected in [&self.checksums, &*self.reader.trailing.lock()] {
            let mut hasher = Hasher::new(|name| expected.contains_key(name));
            hasher.update(&content);
            checksums::verify(expected, &hasher.finish())?;
        }
        Ok(Some(content))
    }
}

impl Reader {
    fn new(head: &Head, body: RequestBody, verifier: Option<ChunkVerifier>) -> S3Result<Self> {
        // `Content-Encoding: aws-chunked` alone proves no framing: it may have been copied from
        // another store's metadata.
        let is_framed = names_aws_chunked(head)
            && head.header(DECODED_LENGTH).or(head.header("x-amz-trailer")).is_some();
        let mut decoder = is_framed.then(|| Decoder::new(None));
        let mut sha256 = None;
        match head.header(CONTENT_SHA256).unwrap_or(UNSIGNED_PAYLOAD) {
            UNSIGNED_PAYLOAD => {}
            "STREAMING-UNSIGNED-PAYLOAD-TRAILER" => decoder = Some(Decoder::new(None)),
            "STREAMING-AWS4-HMAC-SHA256-PAYLOAD" | "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER" => {
                decoder = Some(Decoder::new(verifier));
            }
            hash if hash.len() == 64 => {
                sha256 = Some((Sha256::default(), hash.to_ascii_lowercase()))
            }
            other => {
                return Err(s3_error!(
                    InvalidArgument,
                    "{CONTENT_SHA256} must be a hexadecimal SHA-256 digest, {UNSIGNED_PAYLOAD} or a \
                     SigV4 streaming mode, not {other:?}"
                ));
            }
        }
        let announced = head.header("x-amz-trailer").into_iter().flat_map(|names| names.split(','));
        let announced = announced.map(trailer_algorithm).collect::<S3Result<_>>()?;
        Ok(Self {
            body,
            pending: Bytes::new(),
            decoder,
            sha256,
            announced,
            trailing: Arc::default(),
        })
    }

    fn declared_size(&self, head: &Head, operation: &Operation) -> S3Result<Option<u64>> {
        match (head.header(DECODED_LENGTH), &self.decoder, self.body.length) {
            // Ignore a decoded length here: clients repeat an upload's headers on its other
            // requests.
            (_, None, length) if operation.body != BodyKind::Data => Ok(length),
            (Some(size), ..) => size.parse().map(Some).map_err(|_| {
                s3_error!(InvalidArgument, "{DECODED_LENGTH} must be a non-negative integer")
            }),
            (None, Some(_), _) => Ok(None),
            // It is impossible to tell whether this body has framing, which must not be stored.
            (None, None, None) if names_aws_chunked(head) => Err(s3_error!(
                MissingContentLength,
                "an aws-chunked body requires {DECODED_LENGTH}, x-amz-trailer or a streaming mode \
                 in {CONTENT_SHA256}"
            )),
            (None, None, length) => Ok(length),
        }
    }

    fn into_stream(self) -> Data {
        let data = stream::try_unfold(self, |mut reader| async move {
            let next = reader.next().await.map_err(|error| reader.body.fail(error))?;
            Ok(next.map(|data| (data, reader)))
        });
        data.boxed()
    }

    async fn next(&mut self) -> S3Result<Option<Bytes>> {
        loop {
            if let Some(decoder) = &mut self.decoder
                && let Some(data) = decoder.next(&mut self.pending)?
            {
                return Ok(Some(data));
            }
            let Some(received) = self.body.next().await? else {
                return self.finish().map(|()| None);
            };
            if let Some((digest, _)) = &mut self.sha256 {
                digest.update(&received);
            }
            if self.decoder.is_none() {
                return Ok(Some(received));
            }
            self.pending = received;
        }
    }

    fn finish(&mut self) -> S3Result<()> {
        if let Some((digest, expected)) = self.sha256.take() {
            let computed = digest.hex();
            if computed != expected {
                let message =
                    format!("{CONTENT_SHA256} mismatch: expected {expected}, computed {computed}");
                return Err(s3_error!(XAmzContentSHA256Mismatch, "{message}")
                    .with_element("ClientComputedContentSHA256", expected)
                    .with_element("S3ComputedContentSHA256", computed));
            }
        }
        let mut trailing = self.trailing.lock();
        for (name, value) in self.decoder.take().map_or(Ok(Trailer::new()), Decoder::finish)? {
            trailing.insert(trailer_algorithm(&name)?, value);
        }
        match self.announced.iter().find(|algorithm| !trailing.contains_key(*algorithm)) {
            Some(algorithm) => {
                Err(s3_error!(IncompleteBody, "the trailing {algorithm} checksum is missing"))
            }
            None => Ok(()),
        }
    }
}

fn names_aws_chunked(head: &Head) -> bool {
    head.header("content-encoding").is_some_and(|encoding| encoding.contains("aws-chunked"))
}

pub(super) fn check_size(size: u64) -> S3Result<u64> {
    Some(size).filter(|size| *size <= MAX_BODY_BYTES).ok_or_else(|| {
        s3_error!(EntityTooLarge, "the request body exceeds 5 GiB: use a multipart upload")
            .with_element("ProposedSize", size)
            .with_element("MaxSizeAllowed", MAX_BODY_BYTES)
    })
}

fn trailer_algorithm(name: &str) -> S3Result<String> {
    match name.trim().to_ascii_lowercase().strip_prefix(CHECKSUM_PREFIX) {
        Some(algorithm) => parse_algorithm(algorithm),
        None => {
            Err(s3_error!(InvalidRequest, "a trailing header must be a checksum, not {name:?}"))
        }
    }
}
