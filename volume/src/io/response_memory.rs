//! Memory that answers under way hold until their clients take it. The more it is, the smaller the pieces in
//! which further answers are read from the disk, and from some point on an answer gets one after the other:
//! clients that take nothing cost little, and nobody waits for them.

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

/// From here on it is much.
const MUCH_BYTES: usize = 40 << 20;
/// A piece is no longer than this part of what is left until then: 64 answers get 200 KiB at a time.
const SHARES: usize = 8;
/// But as long as this, at which a read costs about what its bytes do.
const MIN_PIECE_BYTES: usize = 16 << 10;
/// Answers up to this long are not counted: the kernel mostly takes them at once.
pub(crate) const SMALL_BYTES: u32 = 64 << 10;

static HELD_BYTES: AtomicUsize = AtomicUsize::new(0);

/// Whether memory is to be spared.
pub(crate) fn is_short() -> bool {
    HELD_BYTES.load(Ordering::Relaxed) > MUCH_BYTES
}

/// The length of an answer's next piece, `longest` where memory is plenty.
pub(crate) fn share(longest: usize) -> usize {
    let left = MUCH_BYTES.saturating_sub(HELD_BYTES.load(Ordering::Relaxed));
    (left / SHARES).clamp(MIN_PIECE_BYTES, longest)
}

/// An answer in pieces. While memory is short, the next one is made when the one before is gone: whoever keeps
/// pieces together has to copy them, or waits for ever.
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

/// Memory that is counted, from before it is filled: those that look meanwhile are to know of it.
pub(crate) struct Held(usize);

impl Held {
    pub(crate) fn new(len: usize) -> Self {
        Self::piece(if len <= SMALL_BYTES as usize { 0 } else { len })
    }

    /// For a piece of an answer, which counts however short it is.
    pub(crate) fn piece(len: usize) -> Self {
        HELD_BYTES.fetch_add(len, Ordering::Relaxed);
        Self(len)
    }

    /// Counts on for as long as somebody has the data.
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

/// Data, and what ends with it.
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
