//! Limits the rate at which all uploads to one target send their bodies.

use std::{num::NonZeroU64, sync::Arc, time::Duration};

use axum::body::Body;
use bytes::Bytes;
use futures_util::{TryStreamExt, stream};
use parking_lot::Mutex;
use tokio::{
    sync::{Semaphore, SemaphorePermit},
    time::{Instant, sleep_until},
};

/// Bytes per second that each upload gets at least: servers close connections that only trickle.
pub(super) const MIN_RATE: u64 = 64 << 10;
const CHUNK_BYTES: usize = 32 << 10;
/// Time that was not used is made up for this long, because timers are coarse.
const BURST: Duration = Duration::from_millis(50);

pub(super) struct Throttle {
    rate: NonZeroU64,
    uploads: Semaphore,
    /// When the bytes so far will have had their time.
    paid_until: Mutex<Instant>,
}

impl Throttle {
    pub(super) fn new(rate: NonZeroU64) -> Arc<Self> {
        let uploads = Semaphore::new((rate.get() / MIN_RATE).clamp(1, u16::MAX.into()) as usize);
        Arc::new(Self { rate, uploads, paid_until: Mutex::new(Instant::now()) })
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
            let due = self.reserve(chunk.len(), Instant::now());
            async move {
                if due > Instant::now() {
                    sleep_until(due).await;
                }
                Ok(chunk)
            }
        };
        Body::from_stream(body.into_data_stream().map_ok(chunks).try_flatten().and_then(delayed))
    }

    /// When so many more bytes may be sent.
    fn reserve(&self, bytes: usize, now: Instant) -> Instant {
        let mut paid_until = self.paid_until.lock();
        let start = now.checked_sub(BURST).unwrap_or(now).max(*paid_until);
        *paid_until = start + Duration::from_nanos(bytes as u64 * 1_000_000_000 / self.rate);
        *paid_until
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uploads_share_the_rate_and_save_up_only_one_burst() {
        let throttle = Throttle::new(NonZeroU64::new(1_000).unwrap());
        let now = Instant::now() + Duration::from_secs(3_600);
        let waits = [500, 500, 2_000].map(|bytes| (throttle.reserve(bytes, now) - now).as_millis());
        assert_eq!(waits, [450, 950, 2_950]);
    }
}
