//! The wire framing of replication messages: the lengths of the message and of its records, the
//! message as JSON, and then the records.

use std::{io, ops::Range, sync::Arc, time::Duration};

use bytes::{BufMut, Bytes, BytesMut};
use dulse_shared::wire::Epoch;
use futures_util::{Stream, StreamExt};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::ahead::Buffers;
use crate::{
    disk::{DataDir, VolumeFile, read_exact_at},
    engine::log::RecordBytes,
    io::{collector::Collector, file_read::FileRead, response_memory::ResponseMemory},
    replica::{Message, MessageBody},
};

/// The size of a frame's head: the message length (u32) and the records' length (u64), big-endian.
const HEAD_BYTES: usize = 12;
/// The maximum size of a replication message. A message with a full epoch history is 40 KB.
const MAX_MESSAGE_BYTES: usize = 1 << 20;
/// The size of the pieces in which records are read from the file.
pub(super) const PIECE_BYTES: u64 = 256 << 10;

/// A [`Message`] on the wire.
#[derive(Serialize, Deserialize)]
struct Envelope {
    epoch: Epoch,
    word: MessageBody,
    /// The id of the receiver's buffer that has the data of the frame's only record. If set, the
    /// frame carries just that record's head and tail.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    buffer: Option<u64>,
}

/// Encodes the part of a frame that precedes its records. `records` is their length in bytes.
pub(super) fn head(message: Message, buffer: Option<u64>, records: u64) -> io::Result<Bytes> {
    let Message { epoch, word } = message;
    let message = serde_json::to_vec(&Envelope { epoch, word, buffer })?;
    let mut bytes = BytesMut::with_capacity(HEAD_BYTES + message.len());
    bytes.put_u32(u32::try_from(message.len()).map_err(io::Error::other)?);
    bytes.put_u64(records);
    bytes.put_slice(&message);
    Ok(bytes.freeze())
}

/// Reads the next piece of `range`, and advances the range. Blocks.
pub(super) fn piece(dat: &dyn VolumeFile, range: &mut Range<u64>) -> io::Result<Bytes> {
    let len = (range.end - range.start).min(PIECE_BYTES);
    let mut bytes = vec![0; usize::try_from(len).map_err(io::Error::other)?];
    read_exact_at(dat, &mut bytes, range.start)?;
    range.start += len;
    Ok(bytes.into())
}

/// Like [`piece`], for a runtime thread. New records are usually in their upload's buffer or in the
/// page cache.
pub(super) async fn next_piece(
    dat: Arc<dyn VolumeFile>,
    range: &mut Range<u64>,
) -> io::Result<Bytes> {
    let offset = range.start;
    let len = (range.end - range.start).min(PIECE_BYTES);
    let piece = match dat.shared_bytes(offset..offset + len) {
        Some(bytes) => bytes,
        None => FileRead::new(dat, offset, ResponseMemory::new(0), len as usize).finish().await?,
    };
    range.start += piece.len() as u64;
    Ok(piece)
}

/// How long a sender may be silent before its stream fails. Even rate-limited repairs send
/// something sooner.
const IDLE_TIMEOUT: Duration = Duration::from_secs(600);

/// Decodes frames from a stream of chunks.
pub(super) struct Frames<S> {
    chunks: S,
    left: Bytes,
}

impl<S: Stream<Item = Result<Bytes, axum::Error>> + Unpin> Frames<S> {
    pub(super) fn new(chunks: S) -> Self {
        Self { chunks, left: Bytes::new() }
    }

    /// The next message with its records, or `None` at the end of the stream.
    pub(super) async fn next(
        &mut self,
        dir: &DataDir,
        buffers: &Buffers,
    ) -> io::Result<Option<(Message, Option<RecordBytes>)>> {
        if self.left.is_empty() && !self.fill().await? {
            return Ok(None);
        }
        let head = self.take(HEAD_BYTES).await?;
        let (len, records) = head.split_at(4);
        let len = len.try_into().map_or(0, u32::from_be_bytes) as usize;
        let records = records.try_into().map_or(0, u64::from_be_bytes);
        let Envelope { epoch, word, buffer } = serde_json::from_slice(&self.take(len).await?)?;
        let records = match buffer {
            Some(id) => Some(buffers.complete(id, &self.take(records as usize).await?)?),
            None if records > 0 => Some(self.records(dir, records).await?),
            None => None,
        };
        Ok(Some((Message { epoch, word }, records)))
    }

    pub(super) async fn records(&mut self, dir: &DataDir, len: u64) -> io::Result<RecordBytes> {
        let mut collector = Collector::new(dir, Some(len));
        let mut missing = len;
        while missing > 0 {
            let chunk = self.some(&mut missing).await?;
            collector.push(chunk).await.map_err(io::Error::other)?;
        }
        let (data, checksums) = collector.finish().await.map_err(io::Error::other)?;
        Ok(RecordBytes::Copied { data, checksum: checksums.whole() })
    }

    pub(super) async fn take(&mut self, len: usize) -> io::Result<Bytes> {
        if len > MAX_MESSAGE_BYTES {
            return Err(io::Error::other(format!(
                "a replication message of {len} bytes exceeds the limit of {MAX_MESSAGE_BYTES}"
            )));
        }
        let mut joined = BytesMut::with_capacity(len);
        let mut missing = len as u64;
        while missing > 0 {
            joined.put_slice(&self.some(&mut missing).await?);
        }
        Ok(joined.freeze())
    }

    /// Returns the next available bytes, at most `missing`, and subtracts them from it.
    pub(super) async fn some(&mut self, missing: &mut u64) -> io::Result<Bytes> {
        if self.left.is_empty() && !self.fill().await? {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let here = usize::try_from(*missing).unwrap_or(usize::MAX).min(self.left.len());
        *missing -= here as u64;
        Ok(self.left.split_to(here))
    }

    /// Waits for more bytes. Returns `false` at the end of the stream.
    async fn fill(&mut self) -> io::Result<bool> {
        while self.left.is_empty() {
            match timeout(IDLE_TIMEOUT, self.chunks.next()).await? {
                Some(chunk) => self.left = chunk.map_err(io::Error::other)?,
                None => return Ok(false),
            }
        }
        Ok(true)
    }
}
