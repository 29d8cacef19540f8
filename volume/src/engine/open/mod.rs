//! Crash recovery: opens a volume from whatever state its files are in.
//!
//! 1. `leftovers`: removes interrupted creations, and reports volumes that lost their `.dat`.
//! 2. [`Opener::open`]: checks the sidecar's cluster, and completes an interrupted compaction.
//! 3. `files`: determines the format of the files.
//! 4. `recover`: restores the map, the counters and the end of the log, from the checkpoint and a
//!    `walk` over the later records.
//!
//! `read_only` loads only the map, from files that must not change.

mod files;
mod leftovers;
mod opener;
mod read_only;
mod recover;
mod walk;

pub use files::{Files, OpenError};
pub use leftovers::{Leftovers, find_leftovers, remove_leftovers, stray_names};
pub use opener::{Opener, read_sidecar};
pub(in crate::engine) use opener::{remove_created, require_absent};
pub use recover::Recovered;
pub use walk::{BadRecord, IndexRows, Subject, Walked, empty_needles, walk};
