//! Streams the data of a large needle in bounded memory.
//!
//! A stream that completes has delivered exactly what was written: the last chunk is sent only if
//! the checksum matches, and otherwise the stream ends with an error.

use std::{io, ops::Range, sync::Arc};

use bytes::Bytes;
use dulse_shared::id::{Cookie, NeedleKey};
use futures_util::{Stream, stream};
use tokio::task::JoinHandle;

use super::{
    blocking::on_blocking_pool,
    file_read::{Cached, FileRead},
    reader::{Context, ReadError},
    response_memory::{self, Held},
};
use crate::{
    engine::{
        needle_data::NeedleData,
        volume::{Located, Volume},
    },
    format::{DataLen, Head, NeedleMeta, Tail, append_crc},
};

/// The chunk size for reads from the disk. A stream holds two chunks: one being sent, and one being
/// read.
const CHUNK_BYTES: usize = 512 << 10;
/// The chunk size for reads from the page cache, small enough to stay in the CPU cache until it is
/// sent.
const CACHED_CHUNK_BYTES: usize = 128 << 10;

/// A needle whose head and tail were read and verified, its data not yet.
#[derive(Clone, Debug)]
pub struct LargeNeedle {
    volume: Arc<Volume>,
    key: NeedleKey,
    cookie: Cookie,
    located: Located,
    data_start: u64,
    data_len: u64,
    tail: Tail,
}

impl LargeNeedle {
    pub(crate) fn new(volume: Arc<Volume>, located: Located, head: &Head, tail: Tail) -> Self {
        Self {
            volume,
            key: head.header().key,
            cookie: head.header().cookie,
            data_start: located.offset + head.data_start(),
            data_len: u64::from(head.data_len()),
            located,
            tail,
        }
    }

    pub(crate) fn cookie(&self) -> Cookie {
        self.cookie
    }

    /// Its name, MIME type and other metadata.
    pub fn meta(&self) -> &NeedleMeta {
        &self.tail.meta
    }

    /// Length of the data in bytes.
    pub fn data_len(&self) -> u64 {
        self.data_len
    }

    /// The raw CRC-32C of the data as stored.
    pub fn checksum(&self) -> u32 {
        self.tail.stored_checksum
    }

    /// The first bytes of the data, up to `len` of them, not verified.
    pub async fn start(&self, len: u64) -> Result<Bytes, ReadError> {
        let context = Context { volume: &self.volume, key: self.key };
        self.chunk(0, len.min(self.data_len)).await.map_err(|error| context.io(error))
    }

    /// All of the data.
    pub fn stream(self) -> impl Stream<Item = io::Result<Bytes>> + Send + 'static {
        let walk = Walk { needle: self, position: 0, crc: 0, reading: None };
        stream::try_unfold(walk, Walk::next)
    }

    /// Streams a range of the data. One checksum covers all data, so the whole needle is verified
    /// first, unless that happened within the last minute. The range is then read again without
    /// verification, so corruption between the two reads goes unnoticed.
    pub async fn stream_range(
        self,
        range: Range<u64>,
    ) -> Result<impl Stream<Item = io::Result<Bytes>> + Send + 'static, ReadError> {
        self.verify_whole().await?;
        let end = range.end.min(self.data_len);
        Ok(stream::try_unfold((self, range.start), move |(needle, position)| async move {
            if position >= end {
                return Ok(None);
            }
            let chunk = needle.chunk(position, end).await?;
            let next = position + chunk.len() as u64;
            Ok(Some((chunk, (needle, next))))
        }))
    }

    async fn verify_whole(&self) -> Result<(), ReadError> {
        let _turn = self.volume.verified.turn(self.located.place()).await;
        let now = self.volume.clock().boot();
        if self.volume.verified.contains(self.located.place(), now) {
            return Ok(());
        }
        let context = Context { volume: &self.volume, key: self.key };
        let (mut position, mut crc) = (0, 0);
        while position < self.data_len {
            let chunk = self.chunk(position, self.data_len).await.map_err(|e| context.io(e))?;
            crc = append_crc(crc, &chunk);
            position += chunk.len() as u64;
        }
        if !self.tail.checksum_matches(crc) {
            let (volume, key) = (self.volume.id(), self.key);
            return Err(ReadError::Corrupt { volume, key, reason: self.mismatch(crc) });
        }
        self.volume.verified.note(self.located.place(), now);
        Ok(())
    }

    /// Whether the stored data equals `data`, whose checksum is `checksum`. It is read only if
    /// length and checksum match.
    pub(crate) async fn has_data(self, data: &NeedleData, checksum: u32) -> bool {
        if self.data_len != data.data_len() || !self.tail.checksum_matches(checksum) {
            return false;
        }
        let mut position = 0;
        while position < self.data_len {
            let Ok(chunk) = self.chunk(position, self.data_len).await else {
                return false;
            };
            let (data, from) = (data.clone(), position);
            position += chunk.len() as u64;
            if !matches!(on_blocking_pool(move || data.has_at(from, &chunk)).await, Ok(true)) {
                return false;
            }
        }
        true
    }

    async fn chunk(&self, position: u64, end: u64) -> io::Result<Bytes> {
        self.read(position, end, CHUNK_BYTES).finish().await
    }

    /// Prepares the read of the chunk at `position`.
    fn read(&self, position: u64, end: u64, longest: usize) -> FileRead {
        let len = response_memory::share(longest).min((end - position) as usize);
        FileRead::new(self.located.dat.clone(), self.data_start + position, Held::piece(len), len)
    }

    /// Requests a repair from another replica, and describes the mismatch.
    fn mismatch(&self, crc: u32) -> String {
        self.volume.ask_to_mend(Some(self.key));
        format!(
            "data checksum mismatch: expected {:08x}, computed {crc:08x}",
            self.tail.stored_checksum
        )
    }
}

/// The state of a stream of the whole needle.
struct Walk {
    needle: LargeNeedle,
    position: u64,
    crc: u32,
    /// The read-ahead of the chunk at `position`. It runs while the previous chunk is sent, if
    /// chunks come from the disk and memory is not short.
    reading: Option<JoinHandle<io::Result<Bytes>>>,
}

impl Walk {
    async fn next(mut self) -> io::Result<Option<(Bytes, Self)>> {
        let len = self.needle.data_len;
        if self.position >= len {
            return Ok(None);
        }
        let chunk = self.take_chunk().await?;
        self.crc = append_crc(self.crc, &chunk);
        if self.position == len && !self.needle.tail.checksum_matches(self.crc) {
            let reason = self.needle.mismatch(self.crc);
            tracing::error!(
                volume = %self.needle.volume.id(), key = %self.needle.key,
                "aborted the download of a corrupt needle: {reason}"
            );
            return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
        }
        Ok(Some((chunk, self)))
    }

    async fn take_chunk(&mut self) -> io::Result<Bytes> {
        let len = self.needle.data_len;
        let reading = match self.reading.take() {
            Some(reading) => reading,
            None => match self.needle.read(self.position, len, CACHED_CHUNK_BYTES).try_cached()? {
                Cached::Hit(chunk) => {
                    self.position += chunk.len() as u64;
                    tokio::task::coop::consume_budget().await;
                    return Ok(chunk);
                }
                Cached::Miss(read) => read.spawn(),
            },
        };
        let chunk = reading.await.map_err(io::Error::other)??;
        self.position += chunk.len() as u64;
        if self.position < len && !response_memory::is_short() {
            self.reading = Some(self.needle.read(self.position, len, CHUNK_BYTES).spawn());
        }
        Ok(chunk)
    }
}
