//! Bounds on image work in this process: requests that wait, images in progress, and results not yet sent.
//!
//! A source is loaded only once it has a worker, so a waiting request holds no more than an ordinary read.
//! Results are cached under the needle's version, which a request learns only by passing the checks of a read.

use std::{
    io,
    sync::{Arc, LazyLock},
    time::Duration,
};

use bytes::Bytes;
use dulse_shared::{
    memory::Pool,
    wire::{Code, Problem},
};
use futures_util::TryStreamExt;
use tokio::{
    sync::{Semaphore, SemaphorePermit},
    time::{Instant, timeout_at},
};

use super::{
    limits::{max_source_bytes, workers},
    render::render,
    transform::{Transform, invalid},
};
use crate::{
    http::{manifest::code_of, source::DataStream},
    io::{blocking::on_blocking_pool, gunzip, recent::FifoCache, stored_needle::VersionId},
};

/// How long a request waits for a worker and for its source.
pub(in crate::http) const WAIT_LIMIT: Duration = Duration::from_secs(30);

/// The size up to which a result counts as its connection's buffer, so that stalled downloads of
/// large images do not block thumbnails.
const SMALL_BYTES: usize = 64 << 10;

/// Limits the images that are processed concurrently. Each worker may hold a few copies of the
/// largest decoded image.
static WORKERS: LazyLock<Semaphore> = LazyLock::new(|| Semaphore::new(workers()));
/// Limits the image requests in progress or waiting. The limit fits the thumbnails of a few gallery
/// pages.
static REQUESTS: Semaphore = Semaphore::const_new(256);
static UNSENT_BYTES: LazyLock<Semaphore> = LazyLock::new(|| Semaphore::new(half_of_pool()));
static RESULTS: LazyLock<FifoCache<(Source, Transform), Bytes>> =
    LazyLock::new(|| FifoCache::new(half_of_pool()));

/// The unsent results and the cached ones share [`Pool::Images`].
fn half_of_pool() -> usize {
    Pool::Images.bytes() as usize / 2
}

/// Describes the stored data of an image.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::http) struct Source {
    pub(in crate::http) version: VersionId,
    pub(in crate::http) len: u64,
    pub(in crate::http) is_gzipped: bool,
}

/// Returns an image as `transform` asks. Its `data` is opened only if the result is not cached.
pub(in crate::http) async fn transformed(
    source: Source,
    data: impl Future<Output = Result<DataStream, Problem>>,
    transform: Transform,
) -> Result<Bytes, Problem> {
    let data = match RESULTS.find(&(source, transform)) {
        Some(cached) => Bytes::clone(&cached),
        None => Box::pin(render_in_turn(source, data, transform)).await?,
    };
    hold_until_sent(data)
}

fn hold_until_sent(data: Bytes) -> Result<Bytes, Problem> {
    if data.len() <= SMALL_BYTES {
        return Ok(data);
    }
    // A result that is larger than the pool takes the whole pool.
    let bytes = half_of_pool().min(data.len());
    let permit = UNSENT_BYTES.try_acquire_many(bytes.try_into().unwrap_or(u32::MAX));
    Ok(Bytes::from_owner(UnsentImage { data, _permit: permit.map_err(|_| overloaded())? }))
}

async fn render_in_turn(
    source: Source,
    data: impl Future<Output = Result<DataStream, Problem>>,
    transform: Transform,
) -> Result<Bytes, Problem> {
    if source.len > max_source_bytes() as u64 {
        return Err(too_large());
    }
    let _request = REQUESTS.try_acquire().map_err(|_| overloaded())?;
    let deadline = Instant::now() + WAIT_LIMIT;
    let worker = timeout_at(deadline, WORKERS.acquire()).await.map_err(|_| overloaded())?;
    // Another request may have rendered it during the wait.
    if let Some(cached) = RESULTS.find(&(source, transform)) {
        return Ok(Bytes::clone(&cached));
    }
    let stored = timeout_at(deadline, load(data, source.len as usize)).await;
    let stored = stored.map_err(|_| overloaded())??;
    let rendered = on_blocking_pool(move || {
        // The work holds the permit, because it continues even if the client disconnects.
        let _worker = worker;
        let result = decompress(stored, source.is_gzipped).and_then(|it| render(it, transform));
        Ok(result.map(|result| {
            // The copy frees the spare capacity, which the cache would not count.
            let result = Bytes::copy_from_slice(&result);
            RESULTS.insert((source, transform), Arc::new(result.clone()), result.len());
            result
        }))
    });
    rendered.await.map_err(|error| {
        Problem::new(Code::Internal, format!("image processing failed: {error}"))
    })?
}

async fn load(
    data: impl Future<Output = Result<DataStream, Problem>>,
    len: usize,
) -> Result<Bytes, Problem> {
    let unreadable =
        |error: io::Error| Problem::new(code_of(&error), format!("cannot read the image: {error}"));
    let mut pieces = data.await?;
    let mut all = Vec::with_capacity(len);
    while let Some(piece) = pieces.try_next().await.map_err(unreadable)? {
        all.extend_from_slice(&piece);
    }
    Ok(all.into())
}

fn decompress(stored: Bytes, is_gzipped: bool) -> Result<Bytes, Problem> {
    if !is_gzipped || !gunzip::is_gzip(&stored) {
        return Ok(stored);
    }
    let plain = gunzip::collect(&stored, max_source_bytes());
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
    let text = format!("cannot resize or crop a file larger than {} MiB", max_source_bytes() >> 20);
    Problem::new(Code::TooLarge, text)
}

fn overloaded() -> Problem {
    Problem::new(Code::Overloaded, "too many image requests are in progress: retry later")
}

#[cfg(test)]
mod tests {
    use dulse_shared::id::{NeedleKey, Ts};
    use futures_util::{FutureExt, StreamExt, stream};

    use super::*;
    use crate::http::query::Query;

    #[test]
    fn a_stalled_large_result_blocks_only_other_large_ones() {
        let result = |len| hold_until_sent(vec![0; len].into());
        let _stalled = result(half_of_pool()).unwrap();
        assert_eq!(result(SMALL_BYTES + 1).unwrap_err().code, Code::Overloaded);
        assert_eq!(result(SMALL_BYTES).unwrap().len(), SMALL_BYTES);
    }

    /// Serializes the tests that use the process's workers.
    static ALONE: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

    fn source(len: u64, ts: Ts) -> Source {
        let key = NeedleKey::new(1).unwrap();
        let version = VersionId { volume: "1".parse().unwrap(), key, ts, len, checksum: 0 };
        Source { version, len, is_gzipped: false }
    }

    fn transform(query: &str) -> Transform {
        Transform::parse(Query::new(Some(query))).unwrap().unwrap()
    }

    #[tokio::test]
    async fn only_the_same_version_and_parameters_are_served_without_the_source() {
        let _alone = ALONE.lock().await;
        let mut png = io::Cursor::new(Vec::new());
        image::RgbImage::new(8, 8).write_to(&mut png, image::ImageFormat::Png).unwrap();
        let png = Bytes::from(png.into_inner());
        let len = png.len() as u64;
        let data = async { Ok(stream::iter([Ok(png)]).boxed()) };
        let rendered = transformed(source(len, Ts(2)), data, transform("width=4")).await.unwrap();
        let without_source = async |ts, query| {
            let data = async { Err(Problem::new(Code::NotFound, "the source was opened")) };
            transformed(source(len, ts), data, transform(query)).await.map_err(|it| it.code)
        };
        assert_eq!(without_source(Ts(2), "width=4").await, Ok(rendered));
        assert_eq!(without_source(Ts(3), "width=4").await, Err(Code::NotFound));
        assert_eq!(without_source(Ts(2), "width=4&format=jpeg").await, Err(Code::NotFound));
    }

    #[tokio::test]
    async fn requests_beyond_the_limits_are_refused_without_waiting() {
        let _alone = ALONE.lock().await;
        let stalled = |len| {
            let data = async { Ok(stream::pending().boxed()) };
            Box::pin(transformed(source(len, Ts(1)), data, transform("width=1")))
        };
        let refusal = |len| stalled(len).now_or_never().map(|result| result.unwrap_err().code);
        assert_eq!(refusal(max_source_bytes() as u64 + 1), Some(Code::TooLarge));
        let mut waiting: Vec<_> = (0..256).map(|_| stalled(1)).collect();
        assert!(waiting.iter_mut().all(|request| request.now_or_never().is_none()));
        assert_eq!((refusal(1), WORKERS.available_permits()), (Some(Code::Overloaded), 0));
        drop(waiting);
        assert_eq!((refusal(1), WORKERS.available_permits()), (None, workers()));
    }
}
