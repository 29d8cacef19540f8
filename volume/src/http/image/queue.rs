//! Bounds on image work in this process: requests that wait, images in progress, and results not yet sent.
//!
//! A source is loaded only once it has a worker, so a waiting request holds no more than an ordinary read.

use std::{io, sync::LazyLock, time::Duration};

use bytes::Bytes;
use dulse_shared::{
    memory::Pool,
    wire::{Code, Problem},
};
use futures_util::{TryStreamExt, stream::BoxStream};
use tokio::{
    sync::{Semaphore, SemaphorePermit},
    time::timeout,
};

use super::{
    render::{render, workers},
    transform::{Transform, invalid},
};
use crate::io::{blocking::on_blocking_pool, gunzip};

const MAX_SOURCE_BYTES: usize = 32 << 20;
/// How long a request waits for a worker and for its source.
pub(in crate::http) const WAIT_LIMIT: Duration = Duration::from_secs(30);

/// Limits the images that are processed concurrently. Each worker may hold a few copies of the
/// largest decoded image.
static WORKERS: LazyLock<Semaphore> = LazyLock::new(|| Semaphore::new(workers()));
/// Limits the image requests in progress or waiting. The limit fits the thumbnails of a few gallery
/// pages.
static REQUESTS: Semaphore = Semaphore::const_new(256);
static UNSENT_BYTES: LazyLock<Semaphore> =
    LazyLock::new(|| Semaphore::new(Pool::Images.bytes() as usize));

/// Loads an image from the `len` stored bytes of `source`, and returns it cropped or resized.
pub(in crate::http) async fn transformed(
    source: BoxStream<'static, io::Result<Bytes>>,
    len: u64,
    is_gzipped: bool,
    transform: Transform,
) -> Result<Bytes, Problem> {
    if len > MAX_SOURCE_BYTES as u64 {
        return Err(too_large());
    }
    let _request = REQUESTS.try_acquire().map_err(|_| overloaded())?;
    let turn = async { (WORKERS.acquire().await, load(source, len as usize).await) };
    let (worker, stored) = timeout(WAIT_LIMIT, turn).await.map_err(|_| overloaded())?;
    let stored = stored.map_err(|error| {
        Problem::new(Code::VolumeUnavailable, format!("cannot read the image: {error}"))
    })?;
    let rendered = on_blocking_pool(move || {
        // The work holds the permit, because it continues even if the client disconnects.
        let _worker = worker;
        Ok(decompress(stored, is_gzipped).and_then(|source| render(source, transform)))
    });
    let data = rendered.await.map_err(|error| {
        Problem::new(Code::Internal, format!("image processing failed: {error}"))
    })??;
    // A result that is larger than the pool takes the whole pool.
    let bytes = Pool::Images.bytes().min(data.len() as u64);
    let permit = UNSENT_BYTES.try_acquire_many(bytes.try_into().unwrap_or(u32::MAX));
    Ok(Bytes::from_owner(UnsentImage { data, _permit: permit.map_err(|_| overloaded())? }))
}

async fn load(mut source: BoxStream<'static, io::Result<Bytes>>, len: usize) -> io::Result<Bytes> {
    let mut data = Vec::with_capacity(len);
    while let Some(piece) = source.try_next().await? {
        data.extend_from_slice(&piece);
    }
    Ok(data.into())
}

fn decompress(stored: Bytes, is_gzipped: bool) -> Result<Bytes, Problem> {
    if !is_gzipped || !gunzip::is_gzip(&stored) {
        return Ok(stored);
    }
    let plain = gunzip::collect(&stored, MAX_SOURCE_BYTES);
    plain
        .map_err(|error| invalid(format!("cannot decompress the image: {error}")))?
        .ok_or_else(too_large)
}

struct UnsentImage {
    data: Bytes,
    _permit: SemaphorePermit<'static>,
}

impl AsRef<[u8]> for UnsentImage {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

fn too_large() -> Problem {
    let text = format!("cannot resize or crop a file larger than {} MiB", MAX_SOURCE_BYTES >> 20);
    Problem::new(Code::TooLarge, text)
}

fn overloaded() -> Problem {
    Problem::new(Code::Overloaded, "too many image requests are in progress: retry later")
}

#[cfg(test)]
mod tests {
    use futures_util::{FutureExt, StreamExt, stream};

    use super::*;
    use crate::http::query::Query;

    #[tokio::test]
    async fn requests_beyond_the_limits_are_refused_without_waiting() {
        let transform = Transform::parse(Query::new(Some("width=1"))).unwrap().unwrap();
        let stalled = |len| Box::pin(transformed(stream::pending().boxed(), len, false, transform));
        let refusal = |len| stalled(len).now_or_never().map(|result| result.unwrap_err().code);
        assert_eq!(refusal(MAX_SOURCE_BYTES as u64 + 1), Some(Code::TooLarge));
        let mut waiting: Vec<_> = (0..256).map(|_| stalled(1)).collect();
        assert!(waiting.iter_mut().all(|request| request.now_or_never().is_none()));
        assert_eq!((refusal(1), WORKERS.available_permits()), (Some(Code::Overloaded), 0));
        drop(waiting);
        assert_eq!((refusal(1), WORKERS.available_permits()), (None, workers()));
    }
}
