//! Buffers for reads of volume files. Each thread reuses its most recent large buffers, which need
//! no zeroing and are still in the CPU cache.
//!
//! A reused buffer holds the bytes of an earlier read, so it must be filled completely before its
//! contents are used.

use std::cell::RefCell;

use bytes::Bytes;

/// The minimum size of a buffer that is reused. A smaller buffer costs less to allocate than to
/// keep.
const REUSED_FROM_BYTES: usize = 64 << 10;
/// The maximum size of a thread's idle buffers. A stream frees one just before it needs the next.
const MAX_IDLE_BYTES: usize = 2 << 20;

thread_local! {
    static IDLE: RefCell<Vec<Vec<u8>>> = const { RefCell::new(Vec::new()) };
}

pub(crate) struct ReadBuffer {
    bytes: Vec<u8>,
    len: usize,
}

impl ReadBuffer {
    pub(crate) fn new(len: usize) -> Self {
        // Memory is accounted by `len`, so a reused buffer must not be much longer.
        let fits = |bytes: &Vec<u8>| (len..=len + len / 8).contains(&bytes.len());
        let reuse = |idle: &mut Vec<Vec<u8>>| Some(idle.remove(idle.iter().rposition(fits)?));
        let reused = (len >= REUSED_FROM_BYTES).then(|| IDLE.with_borrow_mut(reuse)).flatten();
        Self { bytes: reused.unwrap_or_else(|| vec![0; len]), len }
    }

    pub(crate) fn as_mut_slice(&mut self) -> &mut [u8] {
        &mut self.bytes[..self.len]
    }
}

impl AsRef<[u8]> for ReadBuffer {
    fn as_ref(&self) -> &[u8] {
        &self.bytes[..self.len]
    }
}

impl From<ReadBuffer> for Bytes {
    fn from(buffer: ReadBuffer) -> Self {
        Self::from_owner(buffer)
    }
}

impl Drop for ReadBuffer {
    fn drop(&mut self) {
        if self.len < REUSED_FROM_BYTES {
            return;
        }
        // This fails only while the thread is exiting.
        let _ = IDLE.try_with(|idle| {
            let mut idle = idle.borrow_mut();
            idle.push(std::mem::take(&mut self.bytes));
            while idle.iter().map(Vec::len).sum::<usize>() > MAX_IDLE_BYTES {
                idle.remove(0);
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_buffer_is_reused_only_for_about_its_length_and_never_shows_more() {
        let len = 4 * REUSED_FROM_BYTES;
        let first = Bytes::from(ReadBuffer::new(len));
        let address = first.as_ptr();
        let shared = first.slice(1..);
        drop(first);
        let other = ReadBuffer::new(len);
        assert_ne!(other.as_ref().as_ptr(), address, "a slice still uses it");
        drop(shared);
        let unfit = [len + 1, len / 2].map(ReadBuffer::new);
        assert!(unfit.iter().all(|buffer| buffer.as_ref().as_ptr() != address));
        let reused = Bytes::from(ReadBuffer::new(len - 1));
        assert_eq!((reused.as_ptr(), reused.len()), (address, len - 1));
    }
}
