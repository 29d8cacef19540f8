//! Accounts for the memory that responses hold until their clients have read them.
//!
//! The more of [`Pool::Responses`] is held, the smaller the pieces in which responses are read from the
//! disk. Stalled clients therefore cost little. Nothing here waits, so a consumer may keep its pieces.

use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use dulse_shared::memory::Pool;

/// The divisor that limits a response's next piece to a fraction of the pool's free memory. With a
/// pool of 40 MiB, 64 responses get 200 KiB each.
const SHARES: usize = 8;
/// The minimum size of a response's piece. At this size, the fixed cost of a read about equals the
/// cost of its bytes.
const MIN_PIECE_BYTES: usize = 16 << 10;
/// The size up to which a response's memory is not counted, because the socket buffer usually takes
/// it at once.
pub(crate) const SMALL_BYTES: u32 = 64 << 10;

static HELD_BYTES: AtomicUsize = AtomicUsize::new(0);

fn pool_bytes() -> usize {
    Pool::Responses.bytes() as usize
}

/// Whether memory is short, because responses hold more than their pool's size.
pub(crate) fn is_short() -> bool {
    HELD_BYTES.load(Ordering::Relaxed) > pool_bytes()
}

/// The length for a response's next piece: `longest` while memory is plentiful, and less as the
/// pool fills.
pub(crate) fn share(longest: usize) -> usize {
    let left = pool_bytes().saturating_sub(HELD_BYTES.load(Ordering::Relaxed));
    (left / SHARES).clamp(MIN_PIECE_BYTES, longest)
}

/// A guard that counts memory as held by a response. It is created before the buffer is filled, so
/// that concurrent readers see it.
pub(crate) struct ResponseMemory(usize);

impl ResponseMemory {
    pub(crate) fn new(len: usize) -> Self {
        Self::piece(if len <= SMALL_BYTES as usize { 0 } else { len })
    }

    /// Counts the memory of a piece of a streamed response, however small it is.
    pub(crate) fn piece(len: usize) -> Self {
        HELD_BYTES.fetch_add(len, Ordering::Relaxed);
        Self(len)
    }

    /// Keeps the memory counted until the last reference to `data` is dropped.
    pub(crate) fn with(self, data: impl Into<Bytes>) -> Bytes {
        let data = data.into();
        if self.0 == 0 { data } else { Bytes::from_owner(Counted { data, _held: self }) }
    }
}

impl Drop for ResponseMemory {
    fn drop(&mut self) {
        HELD_BYTES.fetch_sub(self.0, Ordering::Relaxed);
    }
}

/// Response data whose memory is counted until it is dropped.
struct Counted {
    data: Bytes,
    _held: ResponseMemory,
}

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_is_counted_until_its_last_slice_is_dropped() {
        let data = Bytes::from(vec![7; pool_bytes() + 1]);
        let held = ResponseMemory::new(data.len()).with(data.clone());
        let part = held.slice(1..2);
        drop(held);
        assert!(is_short());
        assert_eq!(share(1 << 20), MIN_PIECE_BYTES);
        assert_eq!(part, data.slice(1..2));
        drop(part);
        assert!(!is_short());
    }
}
