//! Continues a response from another replica if this one proves corrupt or unreadable midway.
//!
//! That is sound only if every byte so far was verified, and the other replica has the same version.

use std::{io, ops::Range};

use axum::http::{HeaderValue, Method, StatusCode, header};
use bytes::Bytes;
use dulse_shared::{id::Fid, net::stored_gzip::WANTS_STORED, wire::Problem};
use futures_util::{Stream, StreamExt, TryStreamExt, stream, stream::BoxStream};

use super::{content_headers::etag, error::read_problem, forward, manifest, state::PublicPort};
use crate::io::large_needle::LargeNeedle;

/// Streams a large needle's data in `range`, or all of them. If a verified stream fails
/// midway, another replica supplies the rest.
pub(super) async fn stream_needle(
    port: &PublicPort,
    fid: Fid,
    needle: LargeNeedle,
    range: Option<Range<u64>>,
) -> Result<BoxStream<'static, io::Result<Bytes>>, Problem> {
    // A needle without block checksums would have to be read twice to verify it in advance.
    if range.is_none() && !needle.is_verified_in_blocks() {
        return Ok(needle.stream().boxed());
    }
    let range = range.unwrap_or(0..needle.data_len());
    let checksum = needle.checksum();
    let is_as_stored = needle.table().is_none();
    let verified = needle.stream_range(range.clone()).await;
    let verified = verified.map_err(|error| read_problem(fid, &error))?.boxed();
    Ok(UnsentRange { port: port.clone(), fid, checksum, is_as_stored, range }
        .after(verified)
        .boxed())
}

/// The part of a needle that a response has not sent yet.
struct UnsentRange {
    port: PublicPort,
    fid: Fid,
    /// The checksum of the whole needle, which identifies its version.
    checksum: u32,
    /// Whether the response carries the stored bytes, and not their decompressed form.
    is_as_stored: bool,
    range: Range<u64>,
}

impl UnsentRange {
    /// Streams `verified`, and after its first error continues with the remaining bytes from
    /// another replica.
    fn after(
        self,
        verified: BoxStream<'static, io::Result<Bytes>>,
    ) -> impl Stream<Item = io::Result<Bytes>> + Send + 'static {
        stream::try_unfold((verified, Some(Box::new(self))), async |(mut data, mut remainder)| {
            let mut next = data.try_next().await;
            if next.is_err()
                && let Some(remainder) = remainder.take()
                && let Some(rest) = Box::pin(remainder.fetch()).await
            {
                data = rest;
                next = data.try_next().await;
            }
            let Some(chunk) = next? else { return Ok(None) };
            if let Some(remainder) = &mut remainder {
                remainder.range.start += chunk.len() as u64;
            }
            Ok(Some((chunk, (data, remainder))))
        })
    }

    /// Requests the remaining bytes from another replica. Two corrupt replicas cannot pass a
    /// request back and forth, because a replica that fails in its first chunk responds with an
    /// error.
    async fn fetch(&self) -> Option<BoxStream<'static, io::Result<Bytes>>> {
        let Self { port, fid, checksum, is_as_stored, range } = self;
        let key = port.settings.tokens.read.as_ref();
        let mut request = manifest::request(Method::GET, *fid, key, port).ok()?;
        let range = format!("bytes={}-{}", range.start, range.end - 1);
        request.headers.insert(header::RANGE, range.try_into().ok()?);
        // Ask for a client's gzip as it was uploaded, without decompression.
        request.headers.insert(header::ACCEPT_ENCODING, HeaderValue::from_static("gzip"));
        if *is_as_stored {
            request.headers.insert(WANTS_STORED, HeaderValue::from_static("true"));
        }
        let response = forward::read_around_corruption(port, &request).await?;
        let is_rest = response.status() == StatusCode::PARTIAL_CONTENT
            && *response.headers().get(header::ETAG)? == etag(*checksum);
        is_rest.then(|| response.into_body().into_data_stream().map_err(io::Error::other).boxed())
    }
}
