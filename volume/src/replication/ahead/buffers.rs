//! A member's buffers for upload data that the primary sent ahead of its record. They share the
//! memory budget of large uploads.

use std::{collections::HashMap, io, sync::Arc, time::Duration};

use axum::{
    body::Body,
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use dulse_shared::{
    id::VolumeId,
    net::route::{self, Post},
    wire::{Code, Problem},
};
use futures_util::{StreamExt, stream};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::{sync::oneshot, time::timeout};

use crate::{
    disk::DataDir,
    engine::{log::RecordBytes, needle_data::NeedleData},
    io::{collector::Collector, large_buffer, spooler},
};

/// The route to which the primary posts upload data, with the `volume` and the data's maximum `len`
/// in the query.
pub(crate) const ROUTE: Post<route::Stream, route::Stream, AheadQuery> =
    Post::new("/replica/buffer");
/// The response header with the buffer's id.
pub(super) const ID_HEADER: &str = "dulse-buffer";
/// How long a member keeps a complete buffer.
pub(super) const LIFETIME: Duration = Duration::from_secs(60);
/// How long a member waits for the next chunk of data. An upload that pauses for longer gains
/// nothing from being sent ahead.
const SILENCE_LIMIT: Duration = Duration::from_secs(15);

/// The free space that a member requires for a buffer, as a multiple of the upload's size. A slow
/// client may hold a spool for long, and this server cannot evict it, so only spare space is used.
const SPARE_SPACE_FACTOR: u64 = 8;

#[derive(Serialize, Deserialize)]
pub(crate) struct AheadQuery {
    pub(crate) volume: VolumeId,
    pub(crate) len: u64,
}

/// A member's buffers of data that was sent ahead, by id. Ids are random, so an id from an earlier
/// run never names a buffer of this one.
#[derive(Clone, Debug, Default)]
pub(crate) struct Buffers(Arc<Mutex<HashMap<u64, Buffer>>>);

#[derive(Debug)]
struct Buffer {
    data: NeedleData,
    checksum: u32,
    /// Keeps the response to the primary open. Dropping it ends that response.
    _response: oneshot::Sender<()>,
}

/// Frees the buffer with this id on drop, if it was not used.
struct BufferGuard(Buffers, u64);

impl Drop for BufferGuard {
    fn drop(&mut self) {
        drop(self.0.take(self.1));
    }
}

impl Buffers {
    /// Receives up to `len` bytes into a new buffer, and responds with its id. The response body
    /// stays open until the buffer is used or expires, or `stopped` resolves.
    pub(crate) async fn receive(
        &self,
        dir: &DataDir,
        len: u64,
        body: Body,
        stopped: impl Future<Output = ()> + Send + 'static,
    ) -> Result<Response, Problem> {
        let (data, checksum) = collect(dir, len, body).await?;
        let id = rand::random();
        let (response, used) = oneshot::channel();
        self.0.lock().insert(id, Buffer { data, checksum, _response: response });
        let guard = BufferGuard(self.clone(), id);
        let lifetime = stream::once(async move {
            drop(timeout(LIFETIME, used).await);
            drop(guard);
            io::Result::Ok(Bytes::new())
        });
        let body = Body::from_stream(lifetime.take_until(stopped));
        Ok(([(ID_HEADER, id.to_string())], body).into_response())
    }

    /// Assembles a record from the data in buffer `id` and the head and tail in `ends`. A buffer
    /// can be used only once.
    pub(crate) fn complete(&self, id: u64, ends: &[u8]) -> io::Result<RecordBytes> {
        let record = self.take(id).and_then(|it| RecordBytes::around(ends, it.data, it.checksum));
        record.ok_or_else(|| io::Error::other("the data that was sent ahead of a record is gone"))
    }

    fn take(&self, id: u64) -> Option<Buffer> {
        self.0.lock().remove(&id)
    }
}

async fn collect(dir: &DataDir, len: u64, body: Body) -> Result<(NeedleData, u32), Problem> {
    if dir.liveness().is_stalled() || !dir.has_room_for(len.saturating_mul(SPARE_SPACE_FACTOR)) {
        return Err(refusal("the disk is full or stalled"));
    }
    let spool_memory = large_buffer::BUDGET.try_acquire_many(spooler::memory_bytes() as u32);
    let _spool_memory = spool_memory.map_err(|_| refusal("the memory limit is reached"))?;
    // Data that is too large for memory claims its disk space only as it arrives.
    let expected = (len <= large_buffer::MAX_BUFFERED_BYTES).then_some(len);
    let mut collector = Collector::new(dir, expected);
    let mut chunks = body.into_data_stream();
    while let Some(chunk) = timeout(SILENCE_LIMIT, chunks.next()).await.map_err(refusal)? {
        let chunk = chunk.map_err(refusal)?;
        if collector.len() + chunk.len() as u64 > len {
            return Err(refusal("it is longer than announced"));
        }
        collector.push(chunk).await?;
    }
    let (data, checksums) = collector.finish().await?;
    Ok((data, checksums.whole()))
}

/// The error for data that cannot be buffered. It is not a server error, which would be logged,
/// because the record then carries the data instead.
fn refusal(cause: impl std::fmt::Display) -> Problem {
    Problem::new(Code::Conflict, format!("cannot buffer data ahead of its record: {cause}"))
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use axum::body::to_bytes;

    use super::*;
    use crate::{disk::test_dir, format::HEAD_LEN};

    async fn send(buffers: &Buffers, len: u64, body: Body) -> Result<(u64, Body), Problem> {
        let response = buffers.receive(&test_dir().1, len, body, pending()).await?;
        Ok((response.headers()[ID_HEADER].to_str().unwrap().parse().unwrap(), response.into_body()))
    }

    #[tokio::test]
    async fn a_buffer_serves_once_and_is_freed_with_its_response() {
        let buffers = Buffers::default();
        let (used, response) = send(&buffers, 4, "used".into()).await.unwrap();
        let (abandoned, _) = send(&buffers, 4, "left".into()).await.unwrap();
        assert!(buffers.complete(abandoned, &[0; HEAD_LEN]).is_err());
        let Ok(RecordBytes::Put { record, .. }) = buffers.complete(used, &[0; HEAD_LEN]) else {
            panic!("its response is open");
        };
        assert!(record.data.has_at(0, b"used").unwrap());
        assert!(buffers.complete(used, &[0; HEAD_LEN]).is_err());
        assert!(to_bytes(response, 0).await.unwrap().is_empty());
    }

    #[tokio::test]
    async fn a_buffer_leaves_scarce_space_to_the_records() {
        let (_disk, dir) = test_dir();
        let fitting = (0..60).rev().map(|bits| 1 << bits).find(|len| dir.has_room_for(*len));
        let collected = collect(&dir, fitting.unwrap(), "data".into()).await;
        assert_eq!(collected.unwrap_err().code, Code::Conflict);
    }

    #[tokio::test]
    async fn data_that_is_too_long_or_breaks_off_gets_no_buffer() {
        let buffers = Buffers::default();
        let broken = Body::from_stream(stream::iter([Ok("da"), Err(io::Error::other("reset"))]));
        for (len, body) in [(3, "data".into()), (u64::MAX, "data".into()), (4, broken)] {
            assert_eq!(send(&buffers, len, body).await.unwrap_err().code, Code::Conflict);
        }
        assert!(buffers.0.lock().is_empty());
    }
}
