//! Accounts for the memory that responses hold until their clients have read them.
//!
//! The more is held, the smaller the pieces in which responses are read from the disk. Above a
//! threshold each response holds only one piece at a time. Stalled clients therefore cost little,
//! and nobody waits for them.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use axum::body::Body;
use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use tokio::sync::Semaphore;

/// The threshold above which memory counts as short.
const MUCH_BYTES: usize = 40 << 20;
/// A piece is at most this fraction of what remains below the threshold: 64 responses get 200 KiB
/// each.
const SHARES: usize = 8;
/// The smallest piece. At this size the fixed cost of a read about equals that of its bytes.
const MIN_PIECE_BYTES: usize = 16 << 10;
/// Responses up to this size are not counted, because the socket buffer usually takes them at once.
pub(crate) const SMALL_BYTES: u32 = 64 << 10;

static HELD_BYTES: AtomicUsize = AtomicUsize::new(0);

/// Whether responses hold more than the threshold.
pub(crate) fn is_short() -> bool {
    HELD_BYTES.load(Ordering::Relaxed) > MUCH_BYTES
}

/// The length of a response's next piece: `longest` while memory is plentiful.
pub(crate) fn share(longest: usize) -> usize {
    let left = MUCH_BYTES.saturating_sub(HELD_BYTES.load(Ordering::Relaxed));
    (left / SHARES).clamp(MIN_PIECE_BYTES, longest)
}

/// A response body made of `pieces`. While memory is short, the next piece is produced only after
/// the previous one is dropped, so a consumer that collects pieces must copy them or it deadlocks.
pub(crate) fn body(pieces: impl Stream<Item = io::Result<Bytes>> + Send + 'static) -> Body {
    let turn = Arc::new(Semaphore::new(1));
    Body::from_stream(stream::unfold((Box::pin(pieces), turn), async |(mut pieces, turn)| {
        let taken = if is_short() { turn.clone().acquire_owned().await.ok() } else { None };
        let piece = pieces.next().await?.map(|piece| match taken {
            Some(taken) => Bytes::from_owner(With(piece, taken)),
            None => piece,
        });
        Some((piece, (pieces, turn)))
    }))
}

/// Accounted memory. It counts from before the buffer is filled, so that concurrent readers see it.
pub(crate) struct Held(usize);

impl Held {
    pub(crate) fn new(len: usize) -> Self {
        Self::piece(if len <= SMALL_BYTES as usize { 0 } else { len })
    }

    /// For a piece of a streamed response, which counts however short it is.
    pub(crate) fn piece(len: usize) -> Self {
        HELD_BYTES.fetch_add(len, Ordering::Relaxed);
        Self(len)
    }

    /// Keeps the memory counted until the last reference to `data` is dropped.
    pub(crate) fn with(self, data: impl Into<Bytes>) -> Bytes {
        let data = data.into();
        if self.0 == 0 { data } else { Bytes::from_owner(With(data, self)) }
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        HELD_BYTES.fetch_sub(self.0, Ordering::Relaxed);
    }
}

/// Data, and a guard that is dropped with it.
struct With<T>(Bytes, T);

impl<T> AsRef<[u8]> for With<T> {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_nobody_has_any_more_is_not_counted() {
        let data = Bytes::from(vec![7; MUCH_BYTES + 1]);
        let held = Held::new(data.len()).with(data.clone());
        let part = held.slice(1..2);
        drop(held);
        assert!(is_short());
        assert_eq!(share(1 << 20), MIN_PIECE_BYTES);
        assert_eq!(part, data.slice(1..2));
        drop(part);
        assert!(!is_short());
    }
}
