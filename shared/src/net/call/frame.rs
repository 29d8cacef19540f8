//! The wire format of framed calls. A frame is its length as a big-endian `u32`, a [`Head`] in
//! postcard's encoding, and a body.
//!
//! Postcard's encoding has no field names, so a message that changes needs a new route.

use std::io;

use crate::wire::{Code, Problem};
use bytes::{BufMut, Bytes, BytesMut};
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use serde::{Deserialize, Serialize};
use tokio::io::{ReadHalf, WriteHalf, split};
use tokio_util::codec::{Decoder, Encoder, FramedRead, FramedWrite, LengthDelimitedCodec};

/// The value of the `Upgrade` header.
pub(super) const PROTOCOL: &str = "dulse-calls/1";
pub(super) const MAX_RESPONSE_BYTES: usize = 64 << 20;
/// The maximum encoded size of a request or response head.
const MAX_HEAD_BYTES: usize = 16;
/// The size up to which waiting frames are combined into one write.
const WRITE_BYTES: usize = 64 << 10;

pub(super) type Reader = FramedRead<ReadHalf<TokioIo<Upgraded>>, FrameCodec>;
pub(super) type Writer = FramedWrite<WriteHalf<TokioIo<Upgraded>>, FrameCodec>;

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum Head {
    Request {
        id: u64,
    },
    Response {
        id: u64,
    },
    Error {
        id: u64,
        code: Code,
        message: String,
    },
    /// The server's last frame. Requests that have no response by then were not executed.
    Closing,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Frame {
    pub(super) head: Head,
    pub(super) body: Bytes,
}

#[derive(Clone)]
pub(super) struct FrameCodec(LengthDelimitedCodec);

impl FrameCodec {
    /// Creates a codec that rejects a frame whose body exceeds `max_body_bytes`, before reading it.
    pub(super) fn new(max_body_bytes: usize) -> Self {
        let max_bytes = MAX_HEAD_BYTES + max_body_bytes;
        Self(LengthDelimitedCodec::builder().max_frame_length(max_bytes).new_codec())
    }

    pub(super) fn attach(self, connection: Upgraded) -> (Reader, Writer) {
        let (reading, writing) = split(TokioIo::new(connection));
        let mut writer = FramedWrite::new(writing, self.clone());
        writer.set_backpressure_boundary(WRITE_BYTES);
        (FramedRead::new(reading, self), writer)
    }
}

impl Decoder for FrameCodec {
    type Item = Frame;
    type Error = io::Error;

    fn decode(&mut self, received: &mut BytesMut) -> io::Result<Option<Frame>> {
        let Some(bytes) = self.0.decode(received)?.map(BytesMut::freeze) else { return Ok(None) };
        let (head, body) = postcard::take_from_bytes(&bytes).map_err(io::Error::other)?;
        Ok(Some(Frame { head, body: bytes.slice_ref(body) }))
    }
}

impl Encoder<Frame> for FrameCodec {
    type Error = io::Error;

    fn encode(&mut self, Frame { head, body }: Frame, unsent: &mut BytesMut) -> io::Result<()> {
        let head = encode(&head).map_err(io::Error::other)?;
        unsent.put_u32(u32::try_from(head.len() + body.len()).map_err(io::Error::other)?);
        unsent.put_slice(&head);
        unsent.put_slice(&body);
        Ok(())
    }
}

/// Encodes a message without field names.
pub(super) fn encode(message: &(impl Serialize + ?Sized)) -> Result<Bytes, Problem> {
    let failed = |error| Problem::new(Code::Internal, format!("cannot encode a message: {error}"));
    postcard::to_vec(message).map(Bytes::from).map_err(failed)
}

pub(super) fn decode<'a, T: Deserialize<'a>>(body: &'a [u8]) -> Result<T, Problem> {
    let cause = match postcard::take_from_bytes(body) {
        Ok((message, [])) => return Ok(message),
        Ok(_) => "it has trailing bytes".to_owned(),
        Err(error) => error.to_string(),
    };
    Err(Problem::new(Code::Internal, format!("invalid message from another server: {cause}")))
}
