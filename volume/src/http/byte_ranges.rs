//! Several ranges of a needle as one `multipart/byteranges` body, by RFC 9110 section 14.6.
//!
//! The boundary is random, so the data need not be searched for it.

use std::{convert::Infallible, ops::Range};

use axum::{
    body::Body,
    http::{HeaderMap, HeaderValue, header},
};
use bytes::Bytes;
use dulse_shared::{form::OCTET_STREAM, net::range::content_range};
use futures_util::stream;

/// Builds the `multipart/byteranges` body for `ranges`, which must lie within `data`. Sets the
/// content type and length in `headers`.
pub(super) fn multipart(headers: &mut HeaderMap, data: &Bytes, ranges: &[Range<u64>]) -> Body {
    let boundary = format!("dulse-part-{:032x}", rand::random::<u128>());
    let kind = headers.get(header::CONTENT_TYPE).and_then(|kind| kind.to_str().ok());
    // All parts share one copy of this header, because the request can choose a long content type.
    let kind = Bytes::from(format!("Content-Type: {}\r\n\r\n", kind.unwrap_or(OCTET_STREAM)));
    let mut pieces = Vec::new();
    for range in ranges {
        let head = format!(
            "--{boundary}\r\nContent-Range: {}\r\n",
            content_range(range, data.len() as u64)
        );
        let part = data.slice(range.start as usize..range.end as usize);
        pieces.extend([head.into(), kind.clone(), part, Bytes::from_static(b"\r\n")]);
    }
    pieces.push(format!("--{boundary}--\r\n").into());
    if let Ok(kind) = HeaderValue::try_from(format!("multipart/byteranges; boundary={boundary}")) {
        headers.insert(header::CONTENT_TYPE, kind);
    }
    headers.insert(header::CONTENT_LENGTH, pieces.iter().map(Bytes::len).sum::<usize>().into());
    Body::from_stream(stream::iter(pieces.into_iter().map(Ok::<_, Infallible>)))
}
