//! Divides the memory limit among the buffer pools.
//!
//! A share does not depend on the roles of the process. All shares together leave a quarter of the limit for
//! what no pool counts: the program, the needle indexes, and the state of each connection. Image workers
//! are other processes, and have their own budget.

use std::{
    num::NonZero,
    sync::{Arc, LazyLock},
    thread::available_parallelism,
};

use tokio::sync::Semaphore;

use super::MemoryLimit;

/// The number of equal parts into which the memory limit is divided. Each pool gets a whole number
/// of parts.
const PARTS: u64 = 64;
const MIB: u64 = 1 << 20;
/// The size of [`Pool::Responses`] beyond which it takes only memory that nothing else may need.
const ASSURED_RESPONSE_BYTES: u64 = 40 * MIB;
const MAX_IMAGE_WORKER_BYTES: u64 = 640 * MIB;

/// A process-wide pool of buffers of one kind, which gets a fixed share of the memory limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Pool {
    /// The kernel's socket buffers, which count against a cgroup's limit.
    Sockets,
    /// Data read from volumes and not yet sent to clients.
    Responses,
    /// Uploads of up to a megabyte, and the first megabyte of larger ones.
    SmallUploads,
    /// Larger uploads that are held in memory instead of a spool file.
    LargeUploads,
    /// Data waiting to be written to spool files.
    Spools,
    /// Resized images that are cached, or not yet sent to clients.
    Images,
    /// Parsed chunk manifests and computed block checksums.
    ReadCaches,
    /// Data of `/submit` and S3 uploads that is kept so that it can be sent again.
    Relay,
    /// Pages of the embedded catalog.
    CatalogCache,
    /// Changes of the embedded catalog that are not in its file yet.
    CatalogChanges,
    /// S3 POST uploads.
    S3Forms,
    /// XML bodies of S3 requests.
    S3Documents,
    /// Data of S3 uploads that waits to be hashed.
    S3Digests,
    /// Entries of the Raft log that are kept for a master that is away.
    RaftLog,
}

/// The memory of the image workers: one for each core, as far as they fit into half of the limit.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct ImageWorkers {
    pub count: usize,
    pub bytes_each: u64,
}

impl ImageWorkers {
    pub fn of_process() -> Self {
        static CORES: LazyLock<usize> =
            LazyLock::new(|| available_parallelism().map_or(1, NonZero::get));
        Self::within(MemoryLimit::of_process().bytes(), *CORES)
    }

    fn within(limit_bytes: u64, cores: usize) -> Self {
        let bytes_each = (limit_bytes / 2).min(MAX_IMAGE_WORKER_BYTES);
        Self { count: cores.min((limit_bytes / 2 / bytes_each) as usize), bytes_each }
    }

    fn bytes(self) -> u64 {
        self.count as u64 * self.bytes_each
    }
}

impl Pool {
    const ALL: [Self; 14] = [
        Self::Sockets,
        Self::Responses,
        Self::SmallUploads,
        Self::LargeUploads,
        Self::Spools,
        Self::Images,
        Self::ReadCaches,
        Self::Relay,
        Self::CatalogCache,
        Self::CatalogChanges,
        Self::S3Forms,
        Self::S3Documents,
        Self::S3Digests,
        Self::RaftLog,
    ];

    /// The size of this pool under the process's memory limit.
    pub fn bytes(self) -> u64 {
        static RESPONSE_BYTES: LazyLock<u64> = LazyLock::new(|| {
            response_bytes(MemoryLimit::of_process().bytes(), ImageWorkers::of_process())
        });
        match self {
            Self::Responses => *RESPONSE_BYTES,
            _ => self.bytes_within(MemoryLimit::of_process().bytes()),
        }
    }

    /// Returns the process-wide semaphore with one permit for each byte of [`Pool::Relay`]. Masters
    /// and S3 gateways share it.
    pub fn relay_permits() -> Arc<Semaphore> {
        static PERMITS: LazyLock<Arc<Semaphore>> =
            LazyLock::new(|| Arc::new(Semaphore::new(Pool::Relay.bytes() as usize)));
        PERMITS.clone()
    }

    fn bytes_within(self, limit_bytes: u64) -> u64 {
        let (parts, useful_bytes) = self.share();
        (limit_bytes / PARTS * parts).min(useful_bytes)
    }

    /// Returns the pool's number of parts of the memory limit, and a cap in bytes beyond which the
    /// page cache makes better use of the memory.
    fn share(self) -> (u64, u64) {
        match self {
            Self::Sockets => (8, u64::MAX),
            Self::Responses => (4, ASSURED_RESPONSE_BYTES),
            Self::SmallUploads | Self::Spools => (4, 256 * MIB),
            // The cap holds twenty of S3's largest needles.
            Self::LargeUploads => (6, 164 * MIB),
            Self::Images | Self::RaftLog => (2, 256 * MIB),
            Self::ReadCaches => (1, 8 * MIB),
            Self::Relay => (4, 256 * MIB),
            Self::CatalogCache => (4, 64 * MIB),
            Self::CatalogChanges => (2, 64 * MIB),
            Self::S3Forms => (4, 512 * MIB),
            Self::S3Documents => (1, 64 * MIB),
            Self::S3Digests => (2, 128 * MIB),
        }
    }
}

/// The size of [`Pool::Responses`]: its full share, as far as the other pools and the workers leave that.
fn response_bytes(limit_bytes: u64, workers: ImageWorkers) -> u64 {
    let taken: u64 = Pool::ALL.map(|pool| pool.bytes_within(limit_bytes)).iter().sum();
    let spare = limit_bytes.saturating_sub(taken).saturating_sub(workers.bytes());
    let (parts, _) = Pool::Responses.share();
    (Pool::Responses.bytes_within(limit_bytes) + spare).min(limit_bytes / PARTS * parts)
}

#[cfg(test)]
mod tests {
    use super::{Pool::*, *};

    #[test]
    fn every_pool_gets_a_share_and_all_leave_a_quarter_of_the_limit() {
        for limit in [MemoryLimit::MIN_BYTES, 256 * MIB, 1_000_000_007, 1 << 40, u64::MAX] {
            let shares = Pool::ALL.map(|pool| pool.bytes_within(limit));
            assert!(shares.iter().all(|share| *share >= MIB), "{limit}: {shares:?}");
            assert!(shares.iter().sum::<u64>() <= limit / 4 * 3, "{limit}: {shares:?}");
        }
    }

    #[test]
    fn responses_grow_with_the_limit_but_not_into_the_memory_of_workers() {
        for (limit_mib, cores, expected_mib) in [
            (256, 2, 16),
            (1 << 10, 2, 40),
            (4 << 10, 2, 256),
            (4 << 10, 8, 40),
            (32 << 10, 16, 2048),
        ] {
            let limit = limit_mib * MIB;
            let bytes = response_bytes(limit, ImageWorkers::within(limit, cores));
            assert_eq!(bytes / MIB, expected_mib, "{limit_mib} MiB, {cores} cores");
        }
    }

    #[test]
    fn a_share_follows_the_limit_up_to_its_useful_size() {
        let shares = [128, 256, 1 << 20].map(|limit| LargeUploads.bytes_within(limit * MIB) / MIB);
        assert_eq!(shares, [12, 24, 164]);
    }
}
