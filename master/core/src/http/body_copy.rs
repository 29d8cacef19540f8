//! A copy of a streamed upload, from which it can be sent again to another volume.
//!
//! The copy is kept on disk. If the disk is short of space, fails or stalls, the rest is kept in
//! memory, within a limit.

use std::{io, iter, sync::Arc};

use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::spool::{Spool, SpoolDir};

/// The memory that is charged for each chunk in addition to its bytes, so that the number of tiny
/// chunks is bounded too.
const CHUNK_OVERHEAD_BYTES: usize = 128;
/// The size of the pieces in which a large buffer is sent.
pub(super) const PIECE_BYTES: usize = 256 << 10;

pub(super) struct BodyCopy {
    spool: Option<Spool>,
    /// The chunks that follow those in the spool file, kept in memory with their share of the
    /// budget.
    rest: Vec<(Bytes, OwnedSemaphorePermit)>,
    rest_bytes: usize,
    /// The memory budget that all uploads share, with one permit for each byte.
    memory: Arc<Semaphore>,
    /// A marker whose weak references show whether this copy still exists.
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

    /// Takes over the start of the body, and the memory that `permit` has reserved for all of it.
    pub(super) async fn adopt(&mut self, mut start: Vec<u8>, mut permit: OwnedSemaphorePermit) {
        start.shrink_to_fit();
        drop(permit.split(permit.num_permits().saturating_sub(start.len())));
        let start = Bytes::from(start);
        if !start.is_empty() && !self.append_to_spool(&start).await {
            self.rest_bytes += start.len();
            self.rest.push((start, permit));
        }
    }

    /// Appends a chunk, and returns whether the copy is still complete. A cancelled call has no
    /// effect, provided that the next one appends the same bytes.
    pub(super) async fn append(&mut self, chunk: &Bytes) -> bool {
        if self.append_to_spool(chunk).await {
            return true;
        }
        let cost = chunk.len() + CHUNK_OVERHEAD_BYTES;
        self.rest_bytes += cost;
        // A body must leave at least as much memory as it takes, so that small uploads can still be
        // buffered.
        let permits = u32::try_from(cost).ok();
        let permits = permits.filter(|_| self.rest_bytes + cost <= self.memory.available_permits());
        let permit =
            permits.and_then(|count| self.memory.clone().try_acquire_many_owned(count).ok());
        let Some(permit) = permit else { return false };
        // Copy the bytes, because the chunk itself would keep its connection's whole buffer alive.
        self.rest.push((Bytes::copy_from_slice(chunk), permit));
        true
    }

    async fn append_to_spool(&mut self, chunk: &Bytes) -> bool {
        match &mut self.spool {
            Some(spool) if self.rest.is_empty() => {
                spool.append(chunk).await.inspect_err(log_no_spool).is_ok()
            }
            _ => false,
        }
    }

    /// Streams everything that has been appended so far.
    pub(super) fn read(&self) -> impl Stream<Item = io::Result<Bytes>> + use<> {
        let rest: Vec<_> = self.rest.iter().map(|(chunk, _)| chunk.clone()).collect();
        let rest = rest.into_iter().flat_map(copied_pieces).map(Ok);
        stream::iter(self.spool.as_ref().map(Spool::read)).flatten().chain(stream::iter(rest))
    }
}

/// Splits a buffer for sending, so that each piece counts as progress. The pieces are copies, because
/// the connection to a hung server outlives its request, and a slice would hold the whole buffer.
pub(super) fn copied_pieces(mut buffer: Bytes) -> impl Iterator<Item = Bytes> {
    iter::from_fn(move || {
        let piece = buffer.split_to(buffer.len().min(PIECE_BYTES));
        (!piece.is_empty()).then(|| Bytes::copy_from_slice(&piece))
    })
}

/// Logs a spool failure at debug level. It matters only if the upload then fails, which that
/// response reports.
fn log_no_spool(error: &io::Error) {
    tracing::debug!("cannot spool an upload in the master's directory: {error}");
}
