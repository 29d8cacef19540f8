//! Bodies that come in signed chunks. `s3s` takes a chunk into memory until its signature is checked, however
//! long it is said to be: longer ones than clients send are refused here.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
};

use axum::{
    body::{Body, HttpBody},
    extract::Request,
};
use bytes::Bytes;
use hyper::body::{Frame, SizeHint};

/// Clients send 64 KiB to 8 MiB.
const MAX_CHUNK_BYTES: u64 = 16 << 20;

/// Limits the chunks of a body, if it has any.
pub(super) fn limit_chunks(request: Request) -> Request {
    match is_chunked(request.headers()) {
        true => request.map(|body| Body::new(Limited { body, at: At::Head(0) })),
        false => request,
    }
}

pub(super) fn is_chunked(headers: &http::HeaderMap) -> bool {
    let kind = headers.get("x-amz-content-sha256");
    kind.is_some_and(|kind| kind.as_bytes().starts_with(b"STREAMING-"))
}

/// A complete body without its framing.
pub(super) fn payload(mut body: &[u8]) -> Option<Vec<u8>> {
    let mut payload = Vec::new();
    loop {
        let (head, rest) = body.split_at(body.iter().position(|byte| *byte == b'\n')? + 1);
        let digits = std::str::from_utf8(head).ok()?.split([';', '\r']).next()?;
        let (data, rest) = rest.split_at_checked(usize::from_str_radix(digits, 16).ok()?)?;
        if data.is_empty() {
            return Some(payload);
        }
        payload.extend_from_slice(data);
        body = rest.strip_prefix(b"\r\n")?;
    }
}

struct Limited {
    body: Body,
    at: At,
}

/// Where the next byte is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum At {
    /// In the length of a chunk, as far as it was read.
    Head(u64),
    /// Behind the length, in the same line.
    Line(u64),
    /// Before so many bytes of data and the end of their line.
    Data(u64),
    /// Behind the last chunk.
    End,
}

impl At {
    /// Goes over some bytes; none if a chunk is too long.
    fn pass(mut self, mut bytes: &[u8]) -> Option<Self> {
        while let Some((first, rest)) = bytes.split_first() {
            bytes = rest;
            self = match (self, first) {
                (Self::Head(len), digit) if digit.is_ascii_hexdigit() => {
                    let digit = char::from(*digit).to_digit(16)?;
                    let len = len * 16 + u64::from(digit);
                    Self::Head(Some(len).filter(|len| *len <= MAX_CHUNK_BYTES)?)
                }
                (Self::Head(0) | Self::Line(0), b'\n') => Self::End,
                (Self::Head(len) | Self::Line(len), b'\n') => Self::Data(len + 2),
                (Self::Head(len) | Self::Line(len), _) => Self::Line(len),
                (Self::Data(left), _) => {
                    let passed = left.min(rest.len() as u64 + 1);
                    bytes = &rest[(passed - 1) as usize..];
                    if passed == left { Self::Head(0) } else { Self::Data(left - passed) }
                }
                (Self::End, _) => return Some(Self::End),
            };
        }
        Some(self)
    }
}

impl HttpBody for Limited {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        let frame = frame.map(|frame| frame.map_err(io::Error::other)).transpose()?;
        if let Some(bytes) = frame.as_ref().and_then(Frame::data_ref) {
            let too_long = || io::Error::other("a chunk has more than 16 MiB");
            self.at = self.at.pass(bytes).ok_or_else(too_long)?;
        }
        Poll::Ready(frame.map(Ok))
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_payload_is_the_chunks_without_framing() {
        let body = b"2;chunk-signature=0f\r\n<\n\r\n1\r\n>\r\n0\r\n\r\n";
        assert_eq!(payload(body).unwrap(), b"<\n>");
        assert_eq!(payload(&body[..30]), None);
    }

    proptest! {
        #[test]
        fn only_a_chunk_that_is_too_long_is_refused_however_it_comes(
            chunks in proptest::collection::vec(1..500_usize, 0..6),
            cut in 1..40_usize,
            is_long: bool,
        ) {
            let mut body = String::new();
            for len in chunks {
                body += &format!("{len:x};chunk-signature=0f\r\n{}\r\n", "f\n".repeat(len)[..len].to_owned());
            }
            body += if is_long { "1000001\r\n" } else { "0\r\n\r\nx-amz-trailer:ffffffffffff\r\n" };
            let mut at = Some(At::Head(0));
            for piece in body.as_bytes().chunks(cut) {
                at = at.and_then(|at| at.pass(piece));
            }
            prop_assert_eq!(at, (!is_long).then_some(At::End));
        }
    }
}
