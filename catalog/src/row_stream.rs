//! A whole catalog as a byte stream, for exports and for transfers between masters.
//!
//! ```text
//! {"applied":812}            the last log entry that changed rows
//! ["key",17,"value"]         one line per row, in key order
//! {"rows":1,"sum":34012}     the end marker: the digest of all rows
//! ```

use std::{io, sync::Arc, time::Duration};

use bytes::{Bytes, BytesMut};
use dulse_shared::wire::{Code, Problem, Row};
use futures_util::{
    Stream, StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};
use serde::{Deserialize, Serialize};

use crate::{
    checksum::{Digest, row_checksum},
    contract::Export,
};

/// The maximum length of a line. It exceeds the largest row, even with every byte escaped.
const MAX_LINE_BYTES: usize = 1 << 20;
/// How long a stream may send nothing before it fails. Its total duration is unlimited.
const IDLE_LIMIT: Duration = Duration::from_secs(30);

#[derive(Serialize, Deserialize)]
struct Header {
    applied: u64,
}

/// Encodes catalog rows as a byte stream.
#[derive(Debug)]
pub struct RowWriter {
    buffer: Vec<u8>,
    /// The digest of the rows written so far.
    digest: Digest,
}

impl RowWriter {
    /// Starts a stream of the state after log entry `applied`.
    pub fn new(applied: u64) -> io::Result<Self> {
        let mut writer = Self { buffer: Vec::new(), digest: Digest::default() };
        writer.line(&Header { applied })?;
        Ok(writer)
    }

    /// Appends the next row.
    pub fn push(&mut self, key: &str, row: &Row) -> io::Result<()> {
        self.digest.add(row_checksum(key.as_bytes(), row.revision, row.value.as_bytes()));
        self.line(&(key, row.revision, &row.value))
    }

    /// Takes the encoded bytes, if there are at least `min_bytes`.
    pub fn take(&mut self, min_bytes: usize) -> Option<Bytes> {
        (self.buffer.len() >= min_bytes).then(|| std::mem::take(&mut self.buffer).into())
    }

    /// Ends the stream, and returns its remaining bytes, including the end marker.
    pub fn finish(mut self) -> io::Result<Bytes> {
        let digest = self.digest;
        self.line(&digest)?;
        Ok(self.buffer.into())
    }

    fn line(&mut self, value: &impl Serialize) -> io::Result<()> {
        serde_json::to_writer(&mut self.buffer, value)?;
        self.buffer.push(b'\n');
        Ok(())
    }
}

/// Decodes and verifies a byte stream of catalog rows.
pub struct RowReader {
    lines: Lines,
    header: Header,
    digest: Digest,
}

impl RowReader {
    /// Opens a row stream by reading its header line.
    pub async fn open<E: std::error::Error + Send + Sync + 'static>(
        chunks: impl Stream<Item = Result<Bytes, E>> + Send + 'static,
    ) -> io::Result<Self> {
        let chunks = chunks.map_err(io::Error::other).boxed();
        let mut lines = Lines { chunks, buffer: BytesMut::new() };
        let header = serde_json::from_slice(&lines.next().await?.ok_or_else(truncated)?)?;
        Ok(Self { lines, header, digest: Digest::default() })
    }

    /// The index of the last Raft log entry that changed the stream's rows.
    pub fn applied(&self) -> u64 {
        self.header.applied
    }

    /// The next row, or `None` once the stream is complete.
    pub async fn next_row(&mut self) -> io::Result<Option<(Arc<str>, Row)>> {
        let line = self.lines.next().await?.ok_or_else(truncated)?;
        if line.starts_with(b"{") {
            let sent: Digest = serde_json::from_slice(&line)?;
            let received = self.digest;
            if sent != received {
                let message =
                    format!("catalog stream digest mismatch: sent {sent:?}, received {received:?}");
                return Err(io::Error::other(message));
            }
            return Ok(None);
        }
        let (key, revision, value): (Arc<str>, u64, Arc<str>) = serde_json::from_slice(&line)?;
        self.digest.add(row_checksum(key.as_bytes(), revision, value.as_bytes()));
        Ok(Some((key, Row { revision, value })))
    }
}

/// Decodes the byte stream `chunks` as a catalog export.
pub async fn read_export<E: std::error::Error + Send + Sync + 'static>(
    chunks: impl Stream<Item = Result<Bytes, E>> + Send + 'static,
) -> Result<Export, Problem> {
    let failed = |error| Problem::new(Code::NotReady, format!("catalog export failed: {error}"));
    let reader = RowReader::open(chunks).await.map_err(failed)?;
    let rows = stream::try_unfold(reader, |mut reader| async move {
        Ok(reader.next_row().await?.map(|row| (row, reader)))
    });
    Ok(rows.map_err(failed).boxed())
}

struct Lines {
    chunks: BoxStream<'static, io::Result<Bytes>>,
    buffer: BytesMut,
}

impl Lines {
    async fn next(&mut self) -> io::Result<Option<BytesMut>> {
        loop {
            let length = io::BufRead::skip_until(&mut &self.buffer[..], b'\n')?;
            if self.buffer[..length].ends_with(b"\n") {
                return Ok(Some(self.buffer.split_to(length)));
            }
            if length > MAX_LINE_BYTES {
                return Err(io::Error::other(format!(
                    "a row in the catalog stream exceeds the limit of {MAX_LINE_BYTES} bytes"
                )));
            }
            match tokio::time::timeout(IDLE_LIMIT, self.chunks.next()).await? {
                Some(chunk) => self.buffer.extend_from_slice(&chunk?),
                None if self.buffer.is_empty() => return Ok(None),
                None => return Err(truncated()),
            }
        }
    }
}

fn truncated() -> io::Error {
    io::Error::other("the catalog stream is truncated: the end marker is missing")
}
