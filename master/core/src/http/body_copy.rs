//! The copy of a streamed upload, from which it is sent to another volume.
//!
//! It is kept on disk. If that is short of space, fails or stalls, the rest is kept in memory, within a limit.

use std::{io, sync::Arc};

use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::spool::{Spool, SpoolDir};

/// What a chunk costs beside its bytes, so that tiny ones are bounded too.
const CHUNK_OVERHEAD_BYTES: usize = 128;

pub(super) struct BodyCopy {
    spool: Option<Spool>,
    /// The chunks after those in the spool.
    rest: Vec<(Bytes, OwnedSemaphorePermit)>,
    rest_bytes: usize,
    /// One permit for each byte.
    memory: Arc<Semaphore>,
    /// Shows others that the copy still exists.
    pub(super) token: Arc<()>,
}

impl BodyCopy {
    pub(super) async fn new(
        dir: &Arc<SpoolDir>,
        memory: Arc<Semaphore>,
        expected_bytes: u64,
    ) -> Self {
        let spool = dir.create(expected_bytes).await.inspect_err(log_no_spool).ok();
        Self { spool, rest: Vec::new(), rest_bytes: 0, memory, token: Arc::default() }
    }

    /// Returns whether the copy is still complete. A cancelled call has no effect, provided that the next one
    /// appends the same bytes.
    pub(super) async fn append(&mut self, chunk: &Bytes) -> bool {
        if self.rest.is_empty()
            && let Some(spool) = &mut self.spool
            && spool.append(chunk).await.inspect_err(log_no_spool).is_ok()
        {
            return true;
        }
        let cost = chunk.len() + CHUNK_OVERHEAD_BYTES;
        self.rest_bytes += cost;
        // A body leaves at least as much as it takes, so that small ones are still buffered.
        let permits = u32::try_from(cost).ok();
        let permits = permits.filter(|_| self.rest_bytes + cost <= self.memory.available_permits());
        let permit =
            permits.and_then(|count| self.memory.clone().try_acquire_many_owned(count).ok());
        let Some(permit) = permit else { return false };
        // The chunk itself would keep its connection's whole buffer.
        self.rest.push((Bytes::copy_from_slice(chunk), permit));
        true
    }

    /// All that was appended so far.
    pub(super) fn read(&self) -> impl Stream<Item = io::Result<Bytes>> + use<> {
        let rest: Vec<_> = self.rest.iter().map(|(chunk, _)| Ok(chunk.clone())).collect();
        stream::iter(self.spool.as_ref().map(Spool::read)).flatten().chain(stream::iter(rest))
    }
}

/// It is an error only if the upload then fails, and that response says so.
fn log_no_spool(error: &io::Error) {
    tracing::debug!("cannot spool an upload in the master's directory: {error}");
}
