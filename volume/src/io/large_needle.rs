//! A large needle as its readers see it: with the data that was uploaded, however it is stored.
//!
//! `stored_needle` reads and verifies the record, and `decompression` restores the plain data of one
//! that dulse has compressed.

use std::{io, ops::Range, pin::pin, sync::Arc};

use bytes::Bytes;
use dulse_shared::id::Cookie;
use futures_util::{Stream, StreamExt, TryStreamExt, stream};

use super::{
    blocking::on_blocking_pool,
    decompression::{PlainChunks, decompress_whole},
    reader::{ReadError, ReadableVolume, is_streamed},
    stored_needle::{StoredChunks, StoredNeedle, VersionId},
};
use crate::{
    engine::{needle_data::NeedleData, volume::Located},
    format::{DataLen, GzipTable, Head, Needle, NeedleMeta, Tail},
};

/// A needle whose head and tail have been read and verified, but whose data is too large to read at
/// once, or has not been decompressed.
#[derive(Clone, Debug)]
pub struct LargeNeedle {
    stored: StoredNeedle,
    cookie: Cookie,
    /// The table of the stored data, if dulse has compressed it.
    table: Option<Arc<GzipTable>>,
}

impl LargeNeedle {
    pub(crate) fn new(
        volume: Arc<dyn ReadableVolume>,
        located: Located,
        head: &Head,
        tail: Tail,
    ) -> Result<Self, ReadError> {
        let mut stored = StoredNeedle::new(volume, located, head, tail);
        let table = GzipTable::remove_from(&mut stored.tail.meta, stored.data_len);
        let table = table.map_err(|error| stored.context().corrupt(&error))?.map(Arc::new);
        Ok(Self { stored, cookie: head.header().cookie, table })
    }

    /// Keeps the verified stored `data` of a small needle, so that it is not read again.
    pub(super) fn with_verified_data(mut self, data: Bytes) -> Self {
        self.stored.verified_data = Some(data);
        self
    }

    /// The whole plain needle, if it is compressed, small and read already.
    pub(super) async fn decompress_small(&self) -> Result<Option<Needle>, ReadError> {
        let (Some(table), Some(data)) = (&self.table, &self.stored.verified_data) else {
            return Ok(None);
        };
        if is_streamed(self.meta().body_len(table.plain_len())) {
            return Ok(None);
        }
        let context = self.stored.context();
        Ok(Some(Needle {
            cookie: self.cookie,
            key: context.key,
            size: self.stored.located.body_len(),
            data: decompress_whole(context, table, data).await?,
            checksum: table.plain_checksum(),
            meta: self.meta().clone(),
            ts: self.stored.tail.ts,
        }))
    }

    /// The table of the stored data, if dulse has compressed it.
    pub(crate) fn table(&self) -> Option<&GzipTable> {
        self.table.as_deref()
    }

    /// The CRC-32C of the data as it is stored.
    pub(crate) fn stored_checksum(&self) -> u32 {
        self.stored.tail.stored_checksum
    }

    /// Makes the stored bytes the needle's data, with their length and checksum.
    pub(crate) fn into_stored(self) -> Self {
        Self { table: None, ..self }
    }

    pub(crate) fn cookie(&self) -> Cookie {
        self.cookie
    }

    /// The needle's name, MIME type and other metadata.
    pub fn meta(&self) -> &NeedleMeta {
        &self.stored.tail.meta
    }

    /// Length of the data in bytes.
    pub fn data_len(&self) -> u64 {
        self.table.as_ref().map_or(self.stored.data_len, |table| table.plain_len())
    }

    /// The raw CRC-32C of the data as it was uploaded.
    pub fn checksum(&self) -> u32 {
        self.table.as_ref().map_or(self.stored.tail.stored_checksum, |it| it.plain_checksum())
    }

    /// Reads up to `len` bytes from the start of the data. They may not have been verified.
    pub async fn start(&self, len: u64) -> Result<Bytes, ReadError> {
        match self.table {
            Some(_) => Ok(self.clone().verified(0..len).await?.next().await?.unwrap_or_default()),
            None => self.stored.start(len).await,
        }
    }

    /// Streams all of the needle's data. The stream ends with an error if the data is corrupt.
    pub fn stream(self) -> impl Stream<Item = io::Result<Bytes>> + Send + 'static {
        if self.table.is_none() {
            return Chunks::Stored(self.stored.all_chunks()).into_stream().left_stream();
        }
        let all = 0..self.data_len();
        let chunks =
            async { self.verified(all).await.map(Chunks::into_stream).map_err(broken_off) };
        stream::once(Box::pin(chunks)).try_flatten().right_stream()
    }

    /// Streams a range of the data, of which every byte is verified before it is sent. The first
    /// chunk is read at once, so that another replica can still take over if it is corrupt.
    pub async fn stream_range(
        self,
        range: Range<u64>,
    ) -> Result<impl Stream<Item = io::Result<Bytes>> + Send + 'static, ReadError> {
        let mut chunks = self.verified(range).await?;
        let first = chunks.next().await?;
        Ok(stream::iter(first.map(Ok)).chain(chunks.into_stream()))
    }

    async fn verified(self, range: Range<u64>) -> Result<Chunks, ReadError> {
        Ok(match self.table {
            Some(table) => Chunks::Plain(PlainChunks::new(self.stored, table, range).await?),
            None => Chunks::Stored(self.stored.verified_chunks(range).await?),
        })
    }

    pub(crate) fn version(&self) -> VersionId {
        self.stored.version()
    }

    pub(super) fn has_checksum(&self, crc: u32) -> bool {
        match &self.table {
            Some(table) => table.plain_checksum() == crc,
            None => self.stored.tail.checksum_matches(crc),
        }
    }

    /// Whether [`Self::stream_range`] costs little more than [`Self::stream`] for all of the data.
    pub(crate) fn is_verified_in_blocks(&self) -> bool {
        self.table.is_some() || self.stored.is_verified_in_parts()
    }

    /// Whether the needle's data equals `data`, whose checksum is `checksum`. It is read only if
    /// length and checksum match.
    pub(crate) async fn has_data(self, data: &NeedleData, checksum: u32) -> io::Result<bool> {
        if self.data_len() != data.data_len() || !self.has_checksum(checksum) {
            return Ok(false);
        }
        let mut chunks = pin!(self.stream());
        let mut position = 0;
        while let Some(chunk) = chunks.try_next().await? {
            let data = data.clone();
            let from = position;
            position += chunk.len() as u64;
            if !on_blocking_pool(move || data.has_at(from, &chunk)).await? {
                return Ok(false);
            }
        }
        Ok(position == data.data_len())
    }
}

/// A range of a needle's data, which is read in chunks.
enum Chunks {
    Stored(StoredChunks),
    Plain(PlainChunks),
}

impl Chunks {
    async fn next(&mut self) -> Result<Option<Bytes>, ReadError> {
        match self {
            Self::Stored(chunks) => chunks.next().await,
            Self::Plain(chunks) => chunks.next().await,
        }
    }

    fn into_stream(self) -> impl Stream<Item = io::Result<Bytes>> + Send + 'static {
        stream::try_unfold(Box::new(self), async |mut chunks| {
            let chunk = chunks.next().await.map_err(broken_off)?;
            Ok(chunk.map(|chunk| (chunk, chunks)))
        })
    }
}

/// The error with which a stream ends.
fn broken_off(error: ReadError) -> io::Error {
    match error {
        ReadError::Io { source, .. } => source,
        error => {
            tracing::error!("cannot complete a download from this replica: {error}");
            io::Error::new(io::ErrorKind::InvalidData, error)
        }
    }
}
