//! Compaction: a volume's live needles go into a new file, which takes the place of the old one
//! while readers and writers go on.
//!
//! - `copy`: what goes into the new file, and that it is what lies on the disk.
//! - `swap`: the new files in the place of the old ones, whole over a crash at any moment.
//! - `switch`: a stub as the new file.
//! - `run`: the order of both, and what stands in the way.

mod copy;
mod run;
mod swap;
mod switch;

pub use run::{Compacted, CompactionError};
pub(crate) use run::{Output, compacted_bytes, convert};
pub use swap::finish_swap;
