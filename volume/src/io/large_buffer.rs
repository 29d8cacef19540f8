//! The memory in which large uploads wait for their volume, instead of in a spool file.
//!
//! Nobody waits for it: an upload that finds none is spooled, which only costs more CPU time.
//!
//! Faulting in a new buffer costs more than filling it. So buffers are reused for as long as any large upload is in
//! progress. All idle ones are freed before a new one is allocated, which keeps the total within the budget.

use std::sync::LazyLock;

use bytes::{Bytes, BytesMut};
use dulse_shared::{memory::Pool, net::body_custody::BodyCustody};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};

/// The maximum size of an upload that is buffered in memory, so that one upload cannot take most of
/// the budget.
pub(crate) const MAX_BUFFERED_BYTES: u64 = 32 << 20;

/// The extra capacity of each buffer, so that a buffer for a needle's data can be reused for a
/// record with that much data, and the reverse.
const SPARE_BYTES: usize = 64 << 10;

/// The memory budget for large buffers, in bytes, which all uploads and replication streams of the
/// process share.
pub(crate) static BUDGET: LazyLock<Semaphore> =
    LazyLock::new(|| Semaphore::new(Pool::LargeUploads.bytes() as usize));

static REUSE: Mutex<Reuse> = Mutex::new(Reuse { leases: 0, idle: Vec::new() });

struct Reuse {
    leases: usize,
    idle: Vec<BytesMut>,
}

/// A buffer for one body of known length, which holds its share of the budget for as long as its
/// data lives.
#[derive(Debug)]
pub(super) struct LargeBuffer {
    data: BytesMut,
    /// The buffer's share of the budget. `None` once it has passed to the frozen data.
    permit: Option<BufferPermit>,
    /// The sender's claim on the data, which is honoured even if this buffer is dropped half full.
    custody: Option<BodyCustody>,
}

impl LargeBuffer {
    /// Takes a buffer for `len` bytes from the budget, without waiting. `None` if an upload of this
    /// length has to be spooled instead.
    pub(super) fn take(
        budget: &'static Semaphore,
        len: u64,
        custody: Option<&BodyCustody>,
    ) -> Option<Self> {
        let permit = BufferPermit::take(budget, len)?;
        Some(Self { data: permit.buffer(), permit: Some(permit), custody: custody.cloned() })
    }

    pub(super) fn len(&self) -> usize {
        self.data.len()
    }

    /// Appends `bytes`. The caller must not exceed the length for which the buffer was taken.
    pub(super) fn extend(&mut self, bytes: &[u8]) {
        self.data.extend_from_slice(bytes);
        if let Some(custody) = &self.custody {
            custody.hold(self.data.len());
        }
    }

    /// Returns the data. The buffer is reused once its last clone is dropped.
    pub(super) fn freeze(mut self) -> Bytes {
        self.release()
    }

    fn release(&mut self) -> Bytes {
        let Some(permit) = self.permit.take() else { return Bytes::new() };
        let data = std::mem::take(&mut self.data).freeze();
        let data = Bytes::from_owner(Leased { data, _lease: permit });
        if let Some(custody) = &self.custody {
            custody.give_back(data.clone());
        }
        data
    }
}

impl Drop for LargeBuffer {
    fn drop(&mut self) {
        drop(self.release());
    }
}

/// A share of the budget for large buffers, which is released on drop.
#[derive(Debug)]
struct BufferPermit(SemaphorePermit<'static>);

impl BufferPermit {
    fn take(budget: &'static Semaphore, len: u64) -> Option<Self> {
        let len = u32::try_from(len).ok().filter(|_| len <= MAX_BUFFERED_BYTES)?;
        let permit = budget.try_acquire_many(len).ok()?;
        REUSE.lock().leases += 1;
        Some(Self(permit))
    }

    /// An empty buffer with the lease's capacity.
    fn buffer(&self) -> BytesMut {
        let len = self.0.num_permits();
        let fits = |buffer: &BytesMut| (len..=len + 2 * SPARE_BYTES).contains(&buffer.capacity());
        let mut reuse = REUSE.lock();
        if let Some(position) = reuse.idle.iter().rposition(fits) {
            return reuse.idle.remove(position);
        }
        let unfit = std::mem::take(&mut reuse.idle);
        drop((reuse, unfit));
        BytesMut::with_capacity(len + SPARE_BYTES)
    }
}

impl Drop for BufferPermit {
    fn drop(&mut self) {
        let mut reuse = REUSE.lock();
        reuse.leases -= 1;
        let unneeded = (reuse.leases == 0).then(|| std::mem::take(&mut reuse.idle));
        drop((reuse, unneeded));
    }
}

struct Leased {
    data: Bytes,
    _lease: BufferPermit,
}

impl AsRef<[u8]> for Leased {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

impl Drop for Leased {
    fn drop(&mut self) {
        if let Ok(mut buffer) = std::mem::take(&mut self.data).try_into_mut() {
            buffer.clear();
            REUSE.lock().idle.push(buffer);
        }
    }
}
