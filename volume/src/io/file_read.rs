//! Reads a volume file from a runtime thread without ever blocking on the disk.
//!
//! Cached bytes are read inline, because a handover to the blocking pool costs more than the copy. A
//! client's other reads wait in their disk's [`ReadQueue`]. Nothing is verified here.

use std::{io, sync::Arc};

use bytes::Bytes;
use dulse_shared::memory::Pool;
use tokio::runtime::Handle;
use tokio_util::task::AbortOnDropHandle;

use super::{read_buffer::ReadBuffer, response_memory::ResponseMemory};
use crate::{
    disk::{
        MAX_WINDOW_BYTES, QueuedRead, ReadQueue, VolumeFile, begin_reading_only, read_exact_at,
        read_exact_once,
    },
    engine::volume::{Located, OnReadError},
    erasure::{BaseReader, Descriptor},
};

/// A prepared read of a volume file. It has no buffer while it waits for its turn. The buffer is
/// allocated on the thread that will free it, because the allocator would otherwise keep the memory for
/// a blocking thread that may be idle.
pub(crate) struct FileRead {
    file: Arc<dyn VolumeFile>,
    offset: u64,
    held: ResponseMemory,
    len: usize,
    queue: Option<(Arc<ReadQueue>, QueuedRead)>,
    on_error: OnReadError,
    prefetch: Prefetch,
}

/// What a read brings into the page cache if it goes to the disk, in bytes from its offset.
#[derive(Clone, Copy)]
enum Prefetch {
    None,
    Hint(u64),
    /// The read waits for all of them, and holds their permits meanwhile.
    Window(u64),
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
        let on_error = OnReadError::default();
        Self { file, offset, held, len, queue: None, on_error, prefetch: Prefetch::None }
    }

    /// Like [`FileRead::new`], within a located record.
    pub(crate) fn of(located: &Located, offset: u64, held: ResponseMemory, len: usize) -> Self {
        let Located { dat, offset: record, policy, .. } = located;
        let read = QueuedRead::new(dat, *record, offset - record, len as u64);
        let queue = policy.queue.clone().map(|queue| (queue, read));
        Self { queue, on_error: policy.on_error, ..Self::new(dat.clone(), offset, held, len) }
    }

    /// Makes the read hint at `bytes` from its offset if it goes to the disk.
    pub(crate) fn hinting(self, bytes: u64) -> Self {
        Self { prefetch: Prefetch::Hint(bytes), ..self }
    }

    /// Tells the read that its client wants `bytes` from its offset. A slow disk then reads a window of
    /// them at once, instead of seeking between the pieces of several downloads.
    pub(crate) fn followed_by(mut self, bytes: u64) -> Self {
        // The page cache must keep the window until its client has taken it.
        let bytes = bytes.min(MAX_WINDOW_BYTES).min(Pool::Responses.bytes() / 4);
        if let Some((queue, read)) = &mut self.queue
            && bytes > self.len as u64
            && queue.is_slow()
        {
            *read = read.prefetching(bytes);
            self.prefetch = Prefetch::Window(bytes);
        }
        self
    }

    pub(crate) fn has_window(&self) -> bool {
        matches!(self.prefetch, Prefetch::Window(_))
    }

    pub(crate) fn try_cached(self) -> io::Result<Cached> {
        if self.queue.as_ref().is_some_and(|(queue, read)| !queue.may_try_inline(*read)) {
            return Ok(Cached::Miss(self));
        }
        let mut buffer = ReadBuffer::new(self.len);
        if self.file.read_cached_at(buffer.as_mut_slice(), self.offset)? != Some(self.len) {
            return Ok(Cached::Miss(self));
        }
        if let Some((queue, read)) = &self.queue {
            queue.note_cached(*read);
        }
        Ok(Cached::Hit(self.held.with(buffer)))
    }

    /// Returns a reader of the erasure-coded base, if the whole read lies within it. Such a read
    /// stays async, because waiting for other servers on the blocking pool could exhaust the pool
    /// that they need to read this server's shards.
    fn base(&self) -> Option<io::Result<BaseReader>> {
        let stub = self.file.stub()?;
        let end = self.offset + self.len as u64;
        let Descriptor { records_start, records_end, .. } = *stub.descriptor();
        (self.offset >= records_start && end <= records_end).then(|| stub.base())
    }

    /// Performs the read without trying it inline.
    pub(crate) async fn wait(mut self) -> io::Result<Bytes> {
        if let Some(base) = self.base() {
            let mut buffer = ReadBuffer::new(self.len);
            base?.read(buffer.as_mut_slice(), self.offset).await?;
            return Ok(self.held.with(buffer));
        }
        let turn = match self.queue.take() {
            Some((queue, read)) => Some(queue.wait_for_turn(read).await?),
            None => None,
        };
        let buffer = ReadBuffer::new(self.len);
        match turn {
            Some(turn) => turn.run(|| self.read_blocking(buffer)).await,
            None => tokio::task::spawn_blocking(|| self.read_blocking(buffer)).await?,
        }
    }

    fn read_blocking(self, mut filled: ReadBuffer) -> io::Result<Bytes> {
        let file = &*self.file;
        let offset = self.offset;
        match self.prefetch {
            Prefetch::None => {}
            Prefetch::Hint(bytes) => file.begin_reading(offset..offset + bytes),
            Prefetch::Window(bytes) => begin_reading_only(file, offset..offset + bytes),
        }
        let buffer = filled.as_mut_slice();
        match self.on_error {
            OnReadError::Search => read_exact_at(file, buffer, offset),
            OnReadError::Retry => read_exact_once(file, buffer, offset)
                .or_else(|_| read_exact_once(file, buffer, offset)),
            OnReadError::Fail => read_exact_once(file, buffer, offset),
        }?;
        if let Prefetch::Window(bytes) = self.prefetch {
            // The read that needs this byte reports its error.
            drop(file.read_once(&mut [0], offset + bytes - 1));
        }
        Ok(self.held.with(filled))
    }

    /// Starts the read in the background.
    pub(crate) fn spawn(self) -> AbortOnDropHandle<io::Result<Bytes>> {
        AbortOnDropHandle::new(Handle::current().spawn(self.wait()))
    }

    pub(crate) async fn finish(self) -> io::Result<Bytes> {
        match self.try_cached()? {
            Cached::Hit(bytes) => {
                // A loop of cached reads must let the thread's other connections run.
                tokio::task::coop::consume_budget().await;
                Ok(bytes)
            }
            Cached::Miss(read) => Box::pin(read.wait()).await,
        }
    }
}
