//! The memory in which large uploads wait for their volume, instead of in a spool file.
//!
//! Nobody waits for it: an upload that finds none is spooled, which only costs more CPU time.

use std::sync::LazyLock;

use bytes::Bytes;
use dulse_shared::memory::Pool;
use tokio::sync::{Semaphore, SemaphorePermit};

/// So that one upload cannot take most of the budget.
const MAX_BUFFERED_BYTES: u64 = 32 << 20;

/// For all uploads and replication streams of the process.
pub(super) static BUDGET: LazyLock<Semaphore> =
    LazyLock::new(|| Semaphore::new(Pool::LargeUploads.bytes() as usize));

/// A share of the budget, which is returned on drop.
#[derive(Debug)]
pub(super) struct Lease(SemaphorePermit<'static>);

impl Lease {
    /// `None` if an upload of this length has to be spooled.
    pub(super) fn take(budget: &'static Semaphore, len: u64) -> Option<Self> {
        let len = u32::try_from(len).ok().filter(|_| len <= MAX_BUFFERED_BYTES)?;
        budget.try_acquire_many(len).ok().map(Self)
    }

    pub(super) fn bytes(&self) -> u64 {
        self.0.num_permits() as u64
    }

    /// Holds the lease until the last clone of `data` is dropped.
    pub(super) fn attach(self, data: Bytes) -> Bytes {
        Bytes::from_owner(Leased { data, _lease: self })
    }
}

struct Leased {
    data: Bytes,
    _lease: Lease,
}

impl AsRef<[u8]> for Leased {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}
