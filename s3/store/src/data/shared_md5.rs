//! Computes the MD5 digest of an upload together with those of the other uploads on its thread.
//!
//! Hashing several streams at once takes little more time than hashing one. Uploads that share a
//! thread therefore build up backlogs, and the first whose backlog is full hashes all of them. No
//! upload ever waits for another's data, and an upload that is alone on its thread is hashed as it
//! arrives.

use std::{
    cell::RefCell,
    collections::VecDeque,
    sync::{Arc, LazyLock, Weak},
};

use bytes::{Buf, Bytes};
use dulse_shared::memory::Pool;
use dulse_shared_codec::md5::compress;
use parking_lot::Mutex;

const BLOCK_BYTES: usize = 64;
/// The minimum size of a body that is hashed together with others. A shorter one ends before
/// another can join it.
const SHARED_FROM_BYTES: u64 = 256 << 10;
/// The maximum size of one stream's unhashed backlog. Hashing a full backlog blocks the thread for
/// a millisecond or two.
const MAX_BACKLOG_BYTES: usize = 512 << 10;
/// The maximum number of chunks in a backlog. A slow client's chunks are short, and each keeps a
/// read buffer of its connection alive.
const MAX_BACKLOG_CHUNKS: usize = 32;
/// The maximum number of streams that are hashed together, which is the width of the widest SIMD
/// kernel. It also limits the number of backlogs per thread.
const MAX_GROUP: usize = 8;

/// The size at which a backlog is hashed, chosen so that the backlogs of all connection threads fit
/// in their memory pool.
static FULL_BACKLOG_BYTES: LazyLock<usize> = LazyLock::new(|| {
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    (Pool::S3Digests.bytes() as usize / threads / MAX_GROUP).min(MAX_BACKLOG_BYTES)
});

thread_local! {
    /// The streams that have recently received data on this thread.
    static GROUP: RefCell<Vec<Weak<Mutex<Stream>>>> = const { RefCell::new(Vec::new()) };
}

pub(super) enum SharedMd5 {
    Short(Stream),
    Long(Arc<Mutex<Stream>>),
}

impl SharedMd5 {
    /// Creates a hasher for a body of about `size` bytes.
    pub(super) fn new(size: u64) -> Self {
        if size < SHARED_FROM_BYTES {
            Self::Short(Stream::new())
        } else {
            Self::Long(Arc::new(Mutex::new(Stream::new())))
        }
    }

    pub(super) fn update(&mut self, bytes: &Bytes) {
        let shared = match self {
            Self::Short(stream) => return stream.hash(bytes),
            Self::Long(shared) => shared,
        };
        let may_defer = join_group(shared);
        let mut stream = shared.lock();
        stream.backlog.push_back(bytes.clone());
        if !may_defer || stream.is_full() {
            hash_with_group(&mut stream);
        }
    }

    /// Ends the stream, and returns its digest.
    pub(super) fn finish(&mut self) -> [u8; 16] {
        match std::mem::replace(self, Self::Short(Stream::new())) {
            Self::Short(mut stream) => stream.finish(),
            Self::Long(shared) => {
                let mut stream = shared.lock();
                hash_with_group(&mut stream);
                stream.finish()
            }
        }
    }
}

/// Adds the stream to this thread's group. Returns whether hashing should be deferred, which is
/// pointless if the stream is alone or the group is full.
fn join_group(stream: &Arc<Mutex<Stream>>) -> bool {
    GROUP.with_borrow_mut(|group| {
        group.retain(|member| member.strong_count() > 0);
        if !group.iter().any(|member| member.as_ptr() == Arc::as_ptr(stream)) {
            group.push(Arc::downgrade(stream));
        }
        (2..MAX_GROUP).contains(&group.len())
    })
}

/// Hashes the whole backlog of `own`, and as much of the other streams' backlogs as can be hashed
/// in parallel with it.
fn hash_with_group(own: &mut Stream) {
    let members: Vec<_> = GROUP.take().iter().filter_map(Weak::upgrade).collect();
    // This skips `own`, and a stream whose task has moved to another thread and is running there.
    let mut others: Vec<_> = members.iter().filter_map(|member| member.try_lock()).collect();
    while own.align() {
        let mut streams = vec![&mut *own];
        streams.extend(others.iter_mut().filter_map(|other| other.align().then_some(&mut **other)));
        hash_first_chunks(&mut streams);
    }
    drop(others);
    // Other streams without a backlog leave the group, so that a stalled upload does not occupy a
    // place.
    let stays = |member: &&Arc<Mutex<Stream>>| {
        member.try_lock().is_none_or(|stream| !stream.backlog.is_empty())
    };
    GROUP.set(members.iter().filter(stays).map(Arc::downgrade).collect());
}

/// Hashes, in parallel, as many blocks of each stream's first chunk as the shortest of those chunks
/// has. The streams must be aligned to a block.
fn hash_first_chunks(streams: &mut [&mut Stream]) {
    let mut states: Vec<_> = streams.iter().map(|stream| stream.state).collect();
    let chunks = streams.iter().map(|stream| stream.backlog[0].as_chunks::<BLOCK_BYTES>().0);
    let count = chunks.clone().map(<[_]>::len).min().unwrap_or(0);
    compress(&mut states, &chunks.map(|blocks| &blocks[..count]).collect::<Vec<_>>());
    for (stream, state) in streams.iter_mut().zip(states) {
        stream.state = state;
        stream.len += (count * BLOCK_BYTES) as u64;
        stream.backlog[0].advance(count * BLOCK_BYTES);
        stream.align();
    }
}

/// The state of one MD5 computation.
pub(super) struct Stream {
    state: [u32; 4],
    /// The number of bytes that have been added to `state` and `partial`.
    len: u64,
    /// The buffer for the current incomplete block.
    partial: [u8; BLOCK_BYTES],
    /// The chunks that have been received but not yet hashed.
    backlog: VecDeque<Bytes>,
}

impl Stream {
    fn new() -> Self {
        let state = [0x6745_2301, 0xefcd_ab89, 0x98ba_dcfe, 0x1032_5476];
        Self { state, len: 0, partial: [0; BLOCK_BYTES], backlog: VecDeque::new() }
    }

    fn is_full(&self) -> bool {
        self.backlog.len() >= MAX_BACKLOG_CHUNKS
            || self.backlog.iter().map(Bytes::len).sum::<usize>() >= *FULL_BACKLOG_BYTES
    }

    fn partial_len(&self) -> usize {
        (self.len % BLOCK_BYTES as u64) as usize
    }

    /// Hashes `bytes` at once. They must come before the backlog in the stream.
    fn hash(&mut self, mut bytes: &[u8]) {
        let held = self.partial_len();
        self.len += bytes.len() as u64;
        let state = std::slice::from_mut(&mut self.state);
        if held > 0 {
            let (first, rest) = bytes.split_at(bytes.len().min(BLOCK_BYTES - held));
            self.partial[held..held + first.len()].copy_from_slice(first);
            if held + first.len() < BLOCK_BYTES {
                return;
            }
            compress(state, &[&[self.partial]]);
            bytes = rest;
        }
        let (blocks, rest) = bytes.as_chunks();
        compress(state, &[blocks]);
        self.partial[..rest.len()].copy_from_slice(rest);
    }

    /// Hashes the backlog until it begins with a whole block that lies within one chunk. Returns
    /// false if that empties the backlog.
    fn align(&mut self) -> bool {
        while let Some(mut chunk) = self.backlog.pop_front() {
            if self.partial_len() == 0 && chunk.len() >= BLOCK_BYTES {
                self.backlog.push_front(chunk);
                return true;
            }
            self.hash(&chunk.split_to(chunk.len().min(BLOCK_BYTES - self.partial_len())));
            if !chunk.is_empty() {
                self.backlog.push_front(chunk);
            }
        }
        false
    }

    /// Pads the stream as in sections 3.1 and 3.2 of RFC 1321, and returns its digest. The backlog
    /// must be empty.
    fn finish(&mut self) -> [u8; 16] {
        let bits = self.len.wrapping_mul(8).to_le_bytes();
        self.hash(&[0x80]);
        let zeros = (2 * BLOCK_BYTES - bits.len() - self.partial_len()) % BLOCK_BYTES;
        self.hash(&[0; BLOCK_BYTES][..zeros]);
        self.hash(&bits);
        let mut digest = [0; 16];
        digest.copy_from_slice(self.state.map(u32::to_le_bytes).as_flattened());
        digest
    }
}

#[cfg(test)]
mod tests {
    use md5::{Digest, Md5};
    use proptest::{collection::vec, prelude::*};

    use super::*;

    fn backlog_bytes(md5: &SharedMd5) -> usize {
        let SharedMd5::Long(stream) = md5 else { panic!("it is long") };
        stream.lock().backlog.iter().map(Bytes::len).sum()
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        #[test]
        fn uploads_get_their_own_digests_however_they_interleave_end_and_break_off(
            count in 1..14_usize,
            events in vec((any::<usize>(), 0..700_usize, 0..40_u8), 0..400),
        ) {
            let begin = |number: usize| (SharedMd5::new(number as u64 * SHARED_FROM_BYTES), Md5::new());
            let mut uploads: Vec<_> = (0..count).map(begin).collect();
            for (seed, len, action) in events {
                let (ours, reference) = &mut uploads[seed % count];
                let bytes: Bytes = (0..len).map(|at| ((seed >> (at % 31)) ^ at) as u8).collect();
                ours.update(&bytes);
                reference.update(&bytes);
                if action == 0 {
                    prop_assert_eq!(ours.finish(), <[u8; 16]>::from(reference.finalize_reset()));
                }
                if action <= 1 {
                    uploads[seed % count] = begin(seed % count);
                }
            }
            for (mut ours, reference) in uploads {
                prop_assert_eq!(ours.finish(), <[u8; 16]>::from(reference.finalize()));
            }
        }
    }

    #[test]
    fn a_lone_upload_has_no_backlog_and_a_stalled_one_is_hashed_by_the_others() {
        let chunk = Bytes::from(vec![7; 100_000]);
        let mut busy = SharedMd5::new(1 << 30);
        let mut stalled = SharedMd5::new(1 << 30);
        busy.update(&chunk);
        assert_eq!(backlog_bytes(&busy), 0);
        stalled.update(&chunk);
        assert_eq!(backlog_bytes(&stalled), chunk.len());
        (0..7).for_each(|_| busy.update(&chunk));
        assert_eq!([&busy, &stalled].map(backlog_bytes), [0, 0]);
    }

    #[test]
    fn the_backlogs_of_a_thread_are_bounded() {
        let chunk = Bytes::from(vec![7; 100_000]);
        let mut uploads: Vec<_> = (0..100).map(|_| SharedMd5::new(1 << 30)).collect();
        for (number, upload) in uploads.iter_mut().enumerate() {
            upload.update(&chunk.slice(..chunk.len() >> (number % 17)));
            assert!(GROUP.with_borrow(Vec::len) <= MAX_GROUP);
        }
        assert!(uploads.iter().filter(|upload| backlog_bytes(upload) > 0).count() < MAX_GROUP);
    }
}
