//! Streams the catalog or its changes to a backup or to another master.
//!
//! The sender writes the end marker only after its file's digest is verified. The receiver replaces
//! its file only after the end marker is verified.

use std::io;

use axum::body::Body;
use bytes::Bytes;
use dulse_catalog::row_stream::{RowReader, RowWriter};
use futures_util::stream;
use tokio::{
    sync::{OwnedSemaphorePermit, mpsc},
    task::spawn_blocking,
};

use super::{
    changed_rows::ChangedRows, file::KeyedRow, merge::MergedRows, rows::Catalog, state::State,
};

/// The size of a chunk that is sent, or passed to the writing thread.
const CHUNK_BYTES: usize = 256 << 10;
/// The maximum number of received chunks that wait for the writing thread.
const QUEUED_CHUNKS: usize = 4;

type NextRow = Box<dyn FnMut() -> io::Result<Option<KeyedRow>> + Send>;

struct Sender {
    catalog: Catalog,
    generation: u64,
    next_row: NextRow,
    writer: RowWriter,
    _permit: OwnedSemaphorePermit,
}

impl Sender {
    /// Encodes the next chunk, and returns it with the sender, or with `None` if it is the last.
    /// This call blocks.
    fn next_chunk(mut self) -> io::Result<(Bytes, Option<Self>)> {
        loop {
            let next = (self.next_row)();
            match next.inspect_err(|error| self.catalog.report(self.generation, error))? {
                Some((key, row)) => self.writer.push(&key, &row)?,
                None => return Ok((self.writer.finish()?, None)),
            }
            if let Some(chunk) = self.writer.take(CHUNK_BYTES) {
                return Ok((chunk, Some(self)));
            }
        }
    }
}

impl Catalog {
    /// Runs a blocking call off the runtime's threads.
    pub async fn blocking<T: Send + 'static>(
        &self,
        call: impl FnOnce(&Self) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let catalog = self.clone();
        spawn_blocking(move || call(&catalog)).await?
    }

    /// Streams the current state, or only what has changed since `segment` of the change log.
    pub async fn send(&self, segment: Option<u64>) -> io::Result<Body> {
        let sender = self.blocking(move |catalog| catalog.sender(segment)).await?;
        Ok(Body::from_stream(stream::try_unfold(Some(sender), |sender| async move {
            let Some(sender) = sender else { return Ok(None) };
            spawn_blocking(move || sender.next_chunk()).await?.map(Some)
        })))
    }

    fn sender(&self, segment: Option<u64>) -> io::Result<Sender> {
        let _permit = self.0.streams.clone().try_acquire_owned().map_err(|_| {
            io::Error::new(
                io::ErrorKind::ResourceBusy,
                "cannot export the S3 catalog: too many catalog exports are running: try again",
            )
        })?;
        let copy = |state: &State| (state.all_changed(), state.applied, state.generation);
        self.read(copy, |(changed, applied, generation), view| {
            let writer = RowWriter::new(applied)?;
            let next_row: NextRow = match segment {
                Some(segment) => {
                    let mut rows = ChangedRows::new(changed, view, segment);
                    Box::new(move || rows.next())
                }
                None => {
                    let mut rows = MergedRows::new(changed, view, "")?;
                    Box::new(move || rows.next())
                }
            };
            Ok(Sender { catalog: self.clone(), generation, next_row, writer, _permit })
        })
    }

    /// Replaces this catalog, damaged or not, with a streamed one. The stream must include log
    /// entry `wanted` and every entry applied here. Returns the number of rows.
    pub async fn receive(&self, body: Body, wanted: u64) -> io::Result<u64> {
        let mut reader = RowReader::open(body.into_data_stream()).await?;
        let applied = reader.applied();
        let (chunks, queued) = mpsc::channel(QUEUED_CHUNKS);
        let reading = async move {
            loop {
                let chunk = read_chunk(&mut reader).await;
                let is_last = !matches!(chunk, Ok(Chunk { is_last: false, .. }));
                if chunks.send(chunk).await.is_err() || is_last {
                    break;
                }
            }
        };
        let writing = self.blocking(move |catalog| catalog.replace(applied, wanted, queued));
        tokio::join!(reading, writing).1
    }

    fn replace(
        &self,
        applied: u64,
        wanted: u64,
        mut chunks: mpsc::Receiver<io::Result<Chunk>>,
    ) -> io::Result<u64> {
        let _writing = self.0.writing.lock();
        let required = self.0.state.read().required().max(wanted);
        if applied < required {
            let message = format!(
                "the sender's catalog is at log entry {applied}, but entry {required} is required"
            );
            return Err(io::Error::other(message));
        }
        let staged = self.stage(applied, |writer| {
            loop {
                let chunk = chunks.blocking_recv().ok_or(io::ErrorKind::Interrupted)??;
                chunk.rows.iter().try_for_each(|(key, row)| writer.set(key, Some(row)))?;
                if chunk.is_last {
                    return Ok(());
                }
            }
        })?;
        let rows = staged.header.digest.rows;
        self.install(staged)?;
        self.resume().map(|()| rows)
    }
}

struct Chunk {
    rows: Vec<KeyedRow>,
    is_last: bool,
}

async fn read_chunk(reader: &mut RowReader) -> io::Result<Chunk> {
    let mut rows = Vec::new();
    let mut bytes = 0;
    while bytes < CHUNK_BYTES {
        let Some((key, row)) = reader.next_row().await? else {
            return Ok(Chunk { rows, is_last: true });
        };
        bytes += size_of::<KeyedRow>() + key.len() + row.value.len();
        rows.push((key, row));
    }
    Ok(Chunk { rows, is_last: false })
}
