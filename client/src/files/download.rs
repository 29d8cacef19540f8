//! The streaming download of a needle.
//!
//! Compressed needles are transferred compressed and decompressed here, so that the checksum of the stored bytes can be
//! verified. That happens at the end: the data is unverified until [`Download::chunk`] returns `None`.

use std::{io::Write, time::Duration};

use axum::{
    body::{Body, BodyDataStream, HttpBody},
    http::{
        HeaderMap, Response, StatusCode,
        header::{CONTENT_ENCODING, ETAG},
    },
};
use bytes::Bytes;
use dulse_shared::{
    id::Fid,
    net::peer::{CallError, PeerError},
    wire::FILE_STORE,
};
use flate2::write::MultiGzDecoder;
use futures_util::{Stream, StreamExt, stream};
use tokio::io::{AsyncWrite, AsyncWriteExt};

use super::needle_info::NeedleInfo;
use crate::error::ClientError;

/// The compressed bytes to process in one step. This bounds memory, because gzip expands data by up
/// to about 1,000 times.
const UNPACK_BYTES: usize = 8 << 10;
/// The most memory that is reserved on the strength of a response's declared length.
const MAX_RESERVED_BYTES: u64 = 64 << 20;

/// A streaming download of one needle or chunked file.
#[derive(Debug)]
pub struct Download {
    fid: Fid,
    url: String,
    info: NeedleInfo,
    is_in_chunks: bool,
    body: BodyDataStream,
    idle_limit: Duration,
    arrived_crc: u32,
    unpacker: Option<Decompressor>,
}

#[derive(Debug)]
struct Decompressor {
    decoder: MultiGzDecoder<Vec<u8>>,
    /// The bytes that were received but not yet decompressed.
    packed: Bytes,
}

impl Download {
    pub(crate) fn new(
        fid: Fid,
        url: String,
        response: Response<Body>,
        idle_limit: Duration,
    ) -> Self {
        let headers = response.headers();
        let is_packed = headers.get(CONTENT_ENCODING).is_some_and(|encoding| encoding == "gzip");
        let is_in_chunks = headers.contains_key(FILE_STORE);
        let is_range = response.status() == StatusCode::PARTIAL_CONTENT;
        let crc = if is_range { None } else { data_checksum(headers) };
        let size = response.body().size_hint().exact().filter(|_| !is_packed);
        let info = NeedleInfo::new(headers, size, crc);
        let unpacker = is_packed.then(|| Decompressor {
            decoder: MultiGzDecoder::new(Vec::new()),
            packed: Bytes::new(),
        });
        let body = response.into_body().into_data_stream();
        Self { fid, url, info, is_in_chunks, body, idle_limit, arrived_crc: 0, unpacker }
    }

    /// Creates a download that is assembled from chunks. It has no idle timeout, because each chunk
    /// request has its own.
    pub(crate) fn of_chunks(fid: Fid, size: u64, chunks: Body) -> Self {
        let whole = Self::new(fid, fid.to_string(), Response::new(chunks), Duration::MAX);
        let info = NeedleInfo { size: Some(size), ..whole.info };
        Self { info, ..whole }
    }

    /// Takes the name, type and metadata from another download of the same file.
    pub(crate) fn described_by(self, other: Self) -> Self {
        let info = NeedleInfo { size: self.info.size, crc: self.info.crc, ..other.info };
        Self { info, ..self }
    }

    /// The file name, content type, size and checksum that the server reported.
    pub fn info(&self) -> &NeedleInfo {
        &self.info
    }

    pub(crate) fn is_in_chunks(&self) -> bool {
        self.is_in_chunks
    }

    /// The download's length in bytes; `None` for a compressed needle.
    pub fn size(&self) -> Option<u64> {
        self.info.size
    }

    /// Returns the next bytes, or `None` once the download is complete and its checksum matches.
    pub async fn chunk(&mut self) -> Result<Option<Bytes>, ClientError> {
        loop {
            if let Some(unpacked) = self.unpack_some()? {
                return Ok(Some(unpacked));
            }
            let Some(chunk) = self.receive().await? else {
                self.verify()?;
                return self.unpack_rest();
            };
            match &mut self.unpacker {
                Some(unpacker) => unpacker.packed = chunk,
                None => return Ok(Some(chunk)),
            }
        }
    }

    async fn receive(&mut self) -> Result<Option<Bytes>, ClientError> {
        let failed = |source| PeerError::Unreachable { url: self.url.clone(), source };
        let received = tokio::time::timeout(self.idle_limit, self.body.next()).await;
        let received = received.map_err(|_| failed(CallError::Slow(self.idle_limit)))?;
        // For a chunked file, pass on the error of the failed chunk.
        let broken = |error: axum::Error| match error.into_inner().downcast::<ClientError>() {
            Ok(error) => *error,
            Err(error) => failed(CallError::Broken(error.to_string())).into(),
        };
        let chunk = received.transpose().map_err(broken)?;
        if let (Some(chunk), Some(_)) = (&chunk, self.info.crc) {
            self.arrived_crc = crc32c::crc32c_append(self.arrived_crc, chunk);
        }
        Ok(chunk)
    }

    fn unpack_some(&mut self) -> Result<Option<Bytes>, ClientError> {
        let Some(unpacker) = &mut self.unpacker else {
            return Ok(None);
        };
        while !unpacker.packed.is_empty() {
            let len = unpacker.packed.len().min(UNPACK_BYTES);
            let piece = unpacker.packed.split_to(len);
            unpacker.decoder.write_all(&piece).map_err(|error| not_gzip(&self.url, &error))?;
            let unpacked = std::mem::take(unpacker.decoder.get_mut());
            if !unpacked.is_empty() {
                return Ok(Some(unpacked.into()));
            }
        }
        Ok(None)
    }

    fn unpack_rest(&mut self) -> Result<Option<Bytes>, ClientError> {
        let Some(unpacker) = self.unpacker.take() else {
            return Ok(None);
        };
        let rest = unpacker.decoder.finish();
        let rest = rest.map_err(|error| not_gzip(&self.url, &error))?;
        Ok((!rest.is_empty()).then(|| rest.into()))
    }

    fn verify(&self) -> Result<(), ClientError> {
        match self.info.crc {
            Some(stored) if stored != self.arrived_crc => {
                Err(ClientError::Damaged { fid: self.fid, stored, arrived: self.arrived_crc })
            }
            _ => Ok(()),
        }
    }

    /// Converts the download into a stream, which ends after its first error. A checksum mismatch
    /// is the stream's last item.
    pub fn into_stream(self) -> impl Stream<Item = Result<Bytes, ClientError>> + Send + Unpin {
        let next = |mut download: Self| async move {
            Ok(download.chunk().await?.map(|chunk| (chunk, download)))
        };
        Box::pin(stream::try_unfold(self, next))
    }

    /// Reads the whole needle into memory. Fails if it exceeds `limit` bytes.
    pub async fn into_bytes(mut self, limit: u64) -> Result<Bytes, ClientError> {
        let expected = self.size().unwrap_or(0).min(limit).min(MAX_RESERVED_BYTES);
        let mut all = Vec::with_capacity(expected as usize);
        while let Some(chunk) = self.chunk().await? {
            if all.len() as u64 + chunk.len() as u64 > limit {
                return Err(ClientError::OverLimit { fid: self.fid, limit });
            }
            all.extend_from_slice(&chunk);
        }
        Ok(all.into())
    }

    /// Streams the needle to `writer`, and returns the number of bytes written. An error may leave partial output.
    pub async fn write_to<W: AsyncWrite + Unpin>(
        &mut self,
        name: &str,
        writer: &mut W,
        mut progress: impl FnMut(u64),
    ) -> Result<u64, ClientError> {
        let failed = |source| ClientError::Sink { name: name.to_owned(), source };
        let mut written = 0;
        while let Some(chunk) = self.chunk().await? {
            writer.write_all(&chunk).await.map_err(failed)?;
            written += chunk.len() as u64;
            progress(written);
        }
        writer.flush().await.map_err(failed)?;
        Ok(written)
    }
}

fn not_gzip(url: &str, error: &std::io::Error) -> ClientError {
    ClientError::unreadable(url, format!("cannot decompress the gzip-encoded body: {error}"))
}

/// Parses the CRC-32C in the `ETag` header, and returns it both as hex digits and as a number.
pub(crate) fn checksum(headers: &HeaderMap) -> Option<(String, u32)> {
    let digits = headers.get(ETAG)?.to_str().ok()?.trim_matches('"');
    let crc = u32::from_str_radix(digits, 16).ok().filter(|_| digits.len() == 8)?;
    Some((digits.to_owned(), crc))
}

/// The CRC-32C of a file's data. `None` for a chunked file, whose ETag is that of its manifest.
pub(super) fn data_checksum(headers: &HeaderMap) -> Option<u32> {
    if headers.contains_key(FILE_STORE) {
        return None;
    }
    checksum(headers).map(|(_, crc)| crc)
}
