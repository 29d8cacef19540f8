//! Reads a volume file from a runtime thread without ever blocking on the disk.
//!
//! Cached bytes are read inline, because a handover to the blocking pool costs more than the copy.
//! Nothing is verified here.

use std::{io, sync::Arc};

use bytes::Bytes;
use tokio::{runtime::Handle, task::JoinHandle};

use super::{read_buffer::ReadBuffer, response_memory::ResponseMemory};
use crate::{
    disk::{VolumeFile, read_exact_at, read_exact_without_search},
    engine::volume::Located,
    erasure::{BaseReader, Descriptor},
};

/// A prepared read of a volume file. Its buffer is allocated on the thread that will free it,
/// because the allocator would otherwise keep the memory for a blocking thread that may be idle.
pub(crate) struct FileRead {
    file: Arc<dyn VolumeFile>,
    offset: u64,
    held: ResponseMemory,
    buffer: ReadBuffer,
    /// The number of bytes from `offset` to prefetch if the read goes to the disk.
    prefetch_bytes: u64,
    fails_fast: bool,
}

pub(crate) enum Cached {
    Hit(Bytes),
    Miss(FileRead),
}

impl FileRead {
    /// Prepares a read of `len` bytes at `offset`. `held` accounts for its memory.
    pub(crate) fn new(
        file: Arc<dyn VolumeFile>,
        offset: u64,
        held: ResponseMemory,
        len: usize,
    ) -> Self {
        let buffer = ReadBuffer::new(len);
        Self { file, offset, held, buffer, prefetch_bytes: 0, fails_fast: false }
    }

    /// Like [`FileRead::new`], in the file of a located record.
    pub(crate) fn of(located: &Located, offset: u64, held: ResponseMemory, len: usize) -> Self {
        Self { fails_fast: located.fails_fast, ..Self::new(located.dat.clone(), offset, held, len) }
    }

    /// Makes the read prefetch `bytes` bytes from its offset if it goes to the disk.
    pub(crate) fn prefetching(self, bytes: u64) -> Self {
        Self { prefetch_bytes: bytes, ..self }
    }

    pub(crate) fn try_cached(mut self) -> io::Result<Cached> {
        let read = self.file.read_cached_at(self.buffer.as_mut_slice(), self.offset)?;
        Ok(if read == Some(self.buffer.as_ref().len()) {
            Cached::Hit(self.held.with(self.buffer))
        } else {
            Cached::Miss(self)
        })
    }

    /// Returns a reader of the erasure-coded base, if the whole read lies within it. Such a read
    /// stays async, because waiting for other servers on the blocking pool could exhaust the pool
    /// that they need to read this server's shards.
    fn base(&self) -> Option<io::Result<BaseReader>> {
        let stub = self.file.stub()?;
        let end = self.offset + self.buffer.as_ref().len() as u64;
        let Descriptor { records_start, records_end, .. } = *stub.descriptor();
        (self.offset >= records_start && end <= records_end).then(|| stub.base())
    }

    async fn read_from(mut self, base: io::Result<BaseReader>) -> io::Result<Bytes> {
        base?.read(self.buffer.as_mut_slice(), self.offset).await?;
        Ok(self.held.with(self.buffer))
    }

    /// Starts the read in the background.
    pub(crate) fn spawn(mut self) -> JoinHandle<io::Result<Bytes>> {
        if let Some(base) = self.base() {
            return Handle::current().spawn(self.read_from(base));
        }
        tokio::task::spawn_blocking(move || {
            self.file.begin_reading(self.offset..self.offset + self.prefetch_bytes);
            let read = if self.fails_fast { read_exact_without_search } else { read_exact_at };
            read(&*self.file, self.buffer.as_mut_slice(), self.offset)?;
            Ok(self.held.with(self.buffer))
        })
    }

    pub(crate) async fn finish(self) -> io::Result<Bytes> {
        match self.try_cached()? {
            Cached::Hit(bytes) => {
                // A loop of cached reads must let the thread's other connections run.
                tokio::task::coop::consume_budget().await;
                Ok(bytes)
            }
            Cached::Miss(read) => match read.base() {
                Some(base) => Box::pin(read.read_from(base)).await,
                None => read.spawn().await.map_err(io::Error::other)?,
            },
        }
    }
}
