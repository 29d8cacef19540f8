//! Compaction (a vacuum): copies a volume's live needles into a new file, which replaces the old
//! one while reads and writes continue.
//!
//! - `run`: the sequence of steps, and their errors.
//! - `copy`: writes the new files, and verifies them from the disk.
//! - `switch`: a stub as the new file.
//! - `swap`: replaces the old files, safely against a crash at any point.

mod copy;
mod run;
mod swap;
mod switch;

pub use run::{Compacted, CompactionError};
pub(crate) use run::{Output, compacted_bytes, convert};
pub use swap::finish_swap;
