//! Compaction (a vacuum): copies a volume's live needles into a new file, which replaces the old
//! one while reads and writes continue.
//!
//! - `run`: the sequence of steps. `error`: why one fails.
//! - `copy`: writes the new files, and verifies them from the disk.
//! - `switch`: a stub as the new file.
//! - `keep`: saves the deleted files that it drops. `tombstones`: keeps their recent tombstones.
//! - `swap`: replaces the old files, safely against a crash at any point. `marker`: its commit
//!   point.

mod copy;
mod error;
mod expired;
mod keep;
mod marker;
mod run;
mod swap;
mod switch;
mod tombstones;

pub use error::CompactionError;
pub(crate) use expired::{delete_expired, expired_bytes};
pub(crate) use keep::Saving;
pub use run::Compacted;
pub(crate) use run::{Output, compacted_bytes, convert, rewrite};
pub use swap::finish_swap;
