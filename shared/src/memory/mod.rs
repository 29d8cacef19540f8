//! The process's one memory limit, and the share of it that each buffer pool gets.
//!
//! - `limit`: the limit and where it comes from. `cgroup` reads that of a container or service.
//! - `pool`: the shares.
//! - `cache`: a cache that stays within a share.

mod cache;
mod cgroup;
mod limit;
mod pool;

pub use cache::FifoCache;
pub use limit::{LimitSource, MemoryLimit};
pub use pool::{ImageWorkers, Pool};
