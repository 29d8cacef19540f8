//! Bounds on image work in this process: requests that wait, images in progress, and results not yet sent.
//!
//! A source is opened only once it has a worker, so a waiting request holds no more than an ordinary read.
//! Results are cached under the source's version, which a request learns only by passing the checks of a read.

use std::{
    fmt::Debug,
    sync::{Arc, LazyLock},
    time::Duration,
};

use bytes::Bytes;
use dulse_shared::{
    memory::{FifoCache, MemoryLimit, Pool},
    wire::{Code, Problem},
};
use ring::digest::{SHA256, SHA256_OUTPUT_LEN, digest};
use tokio::{
    sync::{Semaphore, SemaphorePermit},
    time::{Instant, timeout_at},
};

use crate::{
    limits::{check_bytes, workers},
    render::Rendered,
    supervisor::{SourceData, Worker},
    transform::Transform,
    worker::{Job, unavailable},
};

/// How long a request waits for a worker and for the start of its source.
pub const WAIT_LIMIT: Duration = Duration::from_secs(30);
/// How long a worker may take, with the transfer of its source.
const RUN_LIMIT: Duration = Duration::from_secs(60);

/// The size up to which a result counts as its connection's buffer, so that stalled downloads of
/// large images do not block thumbnails.
const SMALL_BYTES: usize = 64 << 10;

/// A result, or the refusal that a worker would repeat.
type Answer = Result<Rendered, Problem>;

static WORKERS: LazyLock<Semaphore> = LazyLock::new(|| Semaphore::new(workers()));
/// Limits the image requests in progress or waiting. The limit fits the thumbnails of a few gallery
/// pages.
static REQUESTS: Semaphore = Semaphore::const_new(256);
static UNSENT_BYTES: LazyLock<Semaphore> = LazyLock::new(|| Semaphore::new(half_of_pool()));
static ANSWERS: LazyLock<FifoCache<(CacheKey, Transform), Answer>> =
    LazyLock::new(|| FifoCache::new(half_of_pool()));

/// The unsent results and the cached ones share [`Pool::Images`].
fn half_of_pool() -> usize {
    Pool::Images.bytes() as usize / 2
}

/// Identifies one version of a stored image.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct CacheKey([u8; SHA256_OUTPUT_LEN]);

impl CacheKey {
    /// `version` must differ between any two contents that this process can read.
    pub fn of(version: &dyn Debug) -> Self {
        let mut key = [0; SHA256_OUTPUT_LEN];
        key.copy_from_slice(digest(&SHA256, format!("{version:?}").as_bytes()).as_ref());
        Self(key)
    }
}

/// Describes the stored data of an image.
#[derive(Clone, Copy)]
pub struct Source {
    /// `None` if nothing that comes from the image may be cached.
    pub cache_key: Option<CacheKey>,
    pub len: u64,
    pub is_gzipped: bool,
}

/// Returns an image as `transform` asks. Its `data` is opened only if the result is not cached.
pub async fn transformed(
    source: Source,
    data: impl Future<Output = Result<SourceData, Problem>>,
    transform: Transform,
) -> Result<Rendered, Problem> {
    match cached(source, transform) {
        Some(answer) => answer,
        None => Box::pin(render_in_turn(source, data, transform)).await,
    }
}

fn cached(source: Source, transform: Transform) -> Option<Answer> {
    let answer = Answer::clone(&*ANSWERS.find(&(source.cache_key?, transform))?);
    Some(answer.and_then(|rendered| Ok(Unsent::reserve(rendered.data.len())?.hold(rendered))))
}

fn cache(source: Source, transform: Transform, answer: Answer) {
    let Some(key) = source.cache_key else { return };
    let bytes = answer.as_ref().map_or_else(|problem| problem.message.len(), |it| it.data.len());
    ANSWERS.insert((key, transform), Arc::new(answer), bytes);
}

async fn render_in_turn(
    source: Source,
    data: impl Future<Output = Result<SourceData, Problem>>,
    transform: Transform,
) -> Answer {
    check_bytes("the file", source.len)?;
    let _request = REQUESTS.try_acquire().map_err(|_| overloaded())?;
    let deadline = Instant::now() + WAIT_LIMIT;
    let permit = timeout_at(deadline, WORKERS.acquire()).await;
    let permit = permit.ok().and_then(Result::ok).ok_or_else(overloaded)?;
    // Another request may have rendered it during the wait.
    if let Some(answer) = cached(source, transform) {
        return answer;
    }
    let data = timeout_at(deadline, data).await.map_err(|_| overloaded())??;
    let job = Job {
        memory_limit_bytes: MemoryLimit::of_process().bytes(),
        source_len: source.len,
        is_gzipped: source.is_gzipped,
        transform,
    };
    let deadline = Instant::now() + RUN_LIMIT;
    let mut worker = Worker::start(job, permit)?;
    timeout_at(deadline, worker.send(data)).await.map_err(|_| timed_out())??;
    // The work continues if the client leaves, so that its retry finds the result.
    let rest = async move {
        timeout_at(deadline, collect(worker, source, transform)).await.map_err(|_| timed_out())?
    };
    #[expect(clippy::disallowed_methods, reason = "it has a deadline, and only fills a cache")]
    let rest = tokio::spawn(rest);
    rest.await.map_err(|error| unavailable(format!("the image worker was stopped: {error}")))?
}

/// Reads and caches the answer of a worker that has its source.
async fn collect(mut worker: Worker, source: Source, transform: Transform) -> Answer {
    let (media_type, len) = worker.outcome().await.inspect_err(|problem| {
        if matches!(problem.code, Code::BadRequest | Code::TooLarge) {
            cache(source, transform, Err(problem.clone()));
        }
    })?;
    check_bytes("the requested image", len as u64)?;
    // Without room to send it, a result leaves the worker only if the cache can keep it for a retry.
    let unsent = Unsent::reserve(len);
    if unsent.is_err() && len > half_of_pool() {
        return Err(overloaded());
    }
    let rendered = Rendered { media_type, data: worker.receive(len).await? };
    cache(source, transform, Ok(rendered.clone()));
    Ok(unsent?.hold(rendered))
}

fn timed_out() -> Problem {
    let secs = RUN_LIMIT.as_secs();
    tracing::warn!("an image worker was killed, because it had no result after {secs} s");
    unavailable(format!("the image worker has no result after {secs} s: retry later"))
}

/// The room for a result that has not been sent yet.
struct Unsent(Option<SemaphorePermit<'static>>);

impl Unsent {
    fn reserve(len: usize) -> Result<Self, Problem> {
        if len <= SMALL_BYTES {
            return Ok(Self(None));
        }
        // A result that is larger than the pool takes the whole pool.
        let bytes = half_of_pool().min(len).try_into().unwrap_or(u32::MAX);
        Ok(Self(Some(UNSENT_BYTES.try_acquire_many(bytes).map_err(|_| overloaded())?)))
    }

    /// Keeps the room for as long as the result's bytes exist.
    fn hold(self, rendered: Rendered) -> Rendered {
        let Some(permit) = self.0 else { return rendered };
        let data = Bytes::from_owner(HeldBytes { data: rendered.data, _permit: permit });
        Rendered { data, ..rendered }
    }
}

struct HeldBytes {
    data: Bytes,
    _permit: SemaphorePermit<'static>,
}

impl AsRef<[u8]> for HeldBytes {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

fn overloaded() -> Problem {
    Problem::new(Code::Overloaded, "too many image requests are in progress: retry later")
}

#[cfg(test)]
mod tests {
    use std::{future::pending, io::Cursor};

    use futures_util::{FutureExt, StreamExt, stream};

    use super::*;
    use crate::limits::max_file_bytes;

    /// Serializes the tests that use the process's workers.
    static ALONE: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());
    /// The error of a source that cannot be opened.
    const OPENED: Result<Rendered, Code> = Err(Code::NotFound);

    fn source(version: Option<&str>, len: usize) -> Source {
        let cache_key = version.map(|version| CacheKey::of(&version));
        Source { cache_key, len: len as u64, is_gzipped: false }
    }

    fn picture(format: image::ImageFormat) -> Vec<u8> {
        let mut output = Cursor::new(Vec::new());
        image::RgbImage::new(64, 64).write_to(&mut output, format).unwrap();
        output.into_inner()
    }

    async fn ask(source: Source, data: Option<&[u8]>, query: &str) -> Result<Rendered, Code> {
        let data = async {
            let data = data.ok_or(Problem::new(Code::NotFound, "the source was opened"))?;
            Ok(stream::iter([Ok(Bytes::copy_from_slice(data))]).boxed())
        };
        let transform = Transform::parse(query).unwrap().unwrap();
        transformed(source, data, transform).await.map_err(|problem| problem.code)
    }

    #[tokio::test]
    async fn only_the_same_version_and_parameters_are_served_without_the_source() {
        let _alone = ALONE.lock().await;
        let png = picture(image::ImageFormat::Png);
        let first = source(Some("first"), png.len());
        let rendered = ask(first, Some(&png), "width=4").await.unwrap();
        assert_eq!(ask(first, None, "width=4").await, Ok(rendered));
        assert_eq!(ask(source(Some("second"), png.len()), None, "width=4").await, OPENED);
        assert_eq!(ask(first, None, "width=4&format=jpeg").await, OPENED);

        let secret = source(None, png.len());
        ask(secret, Some(&png), "width=4").await.unwrap();
        assert_eq!(ask(secret, None, "width=4").await, OPENED);
    }

    #[tokio::test]
    async fn a_stalled_large_result_blocks_only_other_large_ones_which_are_cached() {
        let _alone = ALONE.lock().await;
        let mut large = Cursor::new(Vec::new());
        let noise = |x: u32, y: u32| crc32c::crc32c(&(x << 16 | y).to_le_bytes()).to_le_bytes();
        let noise = image::RgbaImage::from_fn(256, 256, |x, y| image::Rgba(noise(x, y)));
        noise.write_to(&mut large, image::ImageFormat::Png).unwrap();
        let large = large.into_inner();
        let source = source(Some("large"), large.len());
        let stalled = Unsent::reserve(half_of_pool()).unwrap();
        assert_eq!(ask(source, Some(&large), "width=500").await, Err(Code::Overloaded));
        ask(source, Some(&large), "width=4").await.unwrap();
        drop(stalled);
        assert!(ask(source, None, "width=500").await.unwrap().data.len() > SMALL_BYTES);
    }

    #[tokio::test]
    async fn a_result_is_cached_although_its_client_has_left() {
        let _alone = ALONE.lock().await;
        let png = picture(image::ImageFormat::Png);
        let source = source(Some("left"), png.len());
        let tasks = tokio::runtime::Handle::current().metrics();
        let mut request = Box::pin(ask(source, Some(&png), "width=4"));
        while futures_util::future::poll_immediate(&mut request).await.is_none()
            && tasks.num_alive_tasks() == 0
        {
            tokio::task::yield_now().await;
        }
        drop(request);
        while tasks.num_alive_tasks() > 0 {
            tokio::task::yield_now().await;
        }
        ask(source, None, "width=4").await.unwrap();
    }

    #[tokio::test]
    async fn a_refusal_is_cached_for_its_parameters_alone() {
        let _alone = ALONE.lock().await;
        let png = picture(image::ImageFormat::Png);
        let source = source(Some("refused"), png.len());
        let huge = "width=1&height=4000000000";
        assert_eq!(ask(source, Some(&png), huge).await, Err(Code::TooLarge));
        assert_eq!(ask(source, None, huge).await, Err(Code::TooLarge));
        ask(source, Some(&png), "width=4").await.unwrap();
    }

    #[tokio::test]
    async fn a_source_that_ends_early_gives_no_result_and_is_not_cached() {
        let _alone = ALONE.lock().await;
        let jpeg = picture(image::ImageFormat::Jpeg);
        let source = source(Some("short"), jpeg.len());
        let start = &jpeg[..jpeg.len() - 20];
        assert_eq!(ask(source, Some(start), "width=4").await, Err(Code::Overloaded));
        ask(source, Some(&jpeg), "width=4").await.unwrap();
    }

    #[tokio::test]
    async fn requests_beyond_the_limits_are_refused_without_waiting() {
        let _alone = ALONE.lock().await;
        // A worker of another test keeps its permit for a moment after its result.
        drop(WORKERS.acquire_many(workers() as u32).await);
        let transform = Transform::parse("width=1").unwrap().unwrap();
        let stalled = |len| Box::pin(transformed(source(None, len), pending(), transform));
        let refusal = |len| stalled(len).now_or_never().map(|result| result.unwrap_err().code);
        assert_eq!(refusal(max_file_bytes() as usize + 1), Some(Code::TooLarge));
        let mut waiting: Vec<_> = (0..256).map(|_| stalled(1)).collect();
        assert!(waiting.iter_mut().all(|request| request.now_or_never().is_none()));
        assert_eq!((refusal(1), WORKERS.available_permits()), (Some(Code::Overloaded), 0));
        drop(waiting);
        assert_eq!((refusal(1), WORKERS.available_permits()), (None, workers()));
    }
}
