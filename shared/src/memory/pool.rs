//! Divides the memory limit among the buffer pools.
//!
//! A share does not depend on the roles of the process. All shares together leave a quarter of the limit for
//! what no pool counts: the program, the needle indexes, and the state of each connection.

use std::sync::{Arc, LazyLock};

use tokio::sync::Semaphore;

use super::MemoryLimit;

/// The number of equal parts into which the memory limit is divided. Each pool gets a whole number
/// of parts.
const PARTS: u64 = 64;
const MIB: u64 = 1 << 20;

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

impl Pool {
    /// The size of this pool under the process's memory limit.
    pub fn bytes(self) -> u64 {
        self.bytes_within(MemoryLimit::of_process().bytes())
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
            Self::Responses => (4, 40 * MIB),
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

#[cfg(test)]
mod tests {
    use super::{Pool::*, *};

    const ALL: [Pool; 14] = [
        Sockets,
        Responses,
        SmallUploads,
        LargeUploads,
        Spools,
        Images,
        ReadCaches,
        Relay,
        CatalogCache,
        CatalogChanges,
        S3Forms,
        S3Documents,
        S3Digests,
        RaftLog,
    ];

    #[test]
    fn every_pool_gets_a_share_and_all_leave_a_quarter_of_the_limit() {
        for limit in [MemoryLimit::MIN_BYTES, 256 * MIB, 1_000_000_007, 1 << 40, u64::MAX] {
            let shares = ALL.map(|pool| pool.bytes_within(limit));
            assert!(shares.iter().all(|share| *share >= MIB), "{limit}: {shares:?}");
            assert!(shares.iter().sum::<u64>() <= limit / 4 * 3, "{limit}: {shares:?}");
        }
    }

    #[test]
    fn a_share_follows_the_limit_up_to_its_useful_size() {
        let shares = [128, 256, 1 << 20].map(|limit| LargeUploads.bytes_within(limit * MIB) / MIB);
        assert_eq!(shares, [12, 24, 164]);
    }
}
