//! From files to a volume, whatever happened to them meanwhile.
//!
//! 1. `leftovers`: what an interrupted creation left is removed, what lost its volume file is told.
//! 2. [`Opener::open`]: whose the files are, by the sidecar; an interrupted compaction is finished.
//! 3. `files`: how they are to be read.
//! 4. `recover`: map, counters and the end of the log, from the checkpoint and a `walk` over the records since.

mod files;
mod leftovers;
mod opener;
mod recover;
mod walk;

pub use files::{Files, OpenError};
pub use leftovers::{Leftovers, find_leftovers, remove_leftovers, stray_names};
pub use opener::{Opener, read_sidecar};
pub use recover::Recovered;
pub use walk::{BadRecord, IndexRows, Subject, Walked, empty_needles, walk};
