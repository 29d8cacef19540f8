//! Limits the rate at which all uploads to one target send their bodies.

use std::{num::NonZeroU64, sync::Arc, time::Duration};

use axum::body::Body;
use bytes::Bytes;
use dulse_shared::{clock::Clock, pacer::Pacer};
use futures_util::{TryStreamExt, stream};
use tokio::sync::{Semaphore, SemaphorePermit};

/// The minimum rate of each upload, in bytes per second, because servers close connections that
/// only trickle.
pub(super) const MIN_RATE: u64 = 64 << 10;
const CHUNK_BYTES: usize = 32 << 10;
/// How far an upload may run ahead of the rate limit, because timers are coarse.
const BURST: Duration = Duration::from_millis(50);

pub(super) struct Throttle {
    pacer: Pacer,
    uploads: Semaphore,
}

impl Throttle {
    pub(super) fn new(rate: NonZeroU64) -> Arc<Self> {
        let uploads = Semaphore::new((rate.get() / MIN_RATE).clamp(1, u16::MAX.into()) as usize);
        Arc::new(Self { pacer: Pacer::new(rate), uploads })
    }

    /// Waits until the rate suffices for one more upload.
    pub(super) async fn admit(&self) -> Option<SemaphorePermit<'_>> {
        self.uploads.acquire().await.ok()
    }

    pub(super) fn pace(self: Arc<Self>, body: Body) -> Body {
        let chunks = |mut frame: Bytes| {
            stream::iter(std::iter::from_fn(move || {
                let length = frame.len().min(CHUNK_BYTES);
                (length > 0).then(|| Ok::<_, axum::Error>(frame.split_to(length)))
            }))
        };
        let delayed = move |chunk: Bytes| {
            let wait = self.pacer.wait(chunk.len() as u64, Clock::System.boot());
            async move {
                if wait > BURST {
                    tokio::time::sleep(wait - BURST).await;
                }
                Ok(chunk)
            }
        };
        Body::from_stream(body.into_data_stream().map_ok(chunks).try_flatten().and_then(delayed))
    }
}
