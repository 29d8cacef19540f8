//! Crash recovery: opens a volume from whatever state its files are in.
//!
//! 1. `leftovers`: removes interrupted creations, and reports volumes that lost their `.dat`.
//! 2. [`Opener::open`]: checks the sidecar's cluster, and completes an interrupted compaction.
//! 3. `files`, `superblock`: determine the format of the files.
//! 4. `recover`: restores the map, the counters and the end of the log, from the checkpoint and a
//!    `walk` over the later records. `tail` truncates what follows them, unless its `later_records`
//!    show that it has `gaps`.
//! 5. `damaged`: if that fails, opens a replica just enough to be copied again.
//!
//! `read_only` loads only the map, from files that must not change.

mod damaged;
mod error;
mod files;
mod gaps;
mod later_records;
mod leftovers;
mod opener;
mod read_only;
mod recover;
mod sidecar;
mod superblock;
mod tail;
mod walk;

pub use error::OpenError;
pub use files::Files;
pub(in crate::engine) use files::width_in_vif;
pub use leftovers::{Leftovers, find_leftovers, remove_leftovers, stray_names};
pub use opener::Opener;
pub(in crate::engine) use opener::{remove_created, require_absent};
pub use recover::Recovered;
pub(in crate::engine) use recover::keep_damaged_index;
pub use sidecar::read_sidecar;
pub(crate) use tail::continues_after;
pub use walk::{BadRecord, IndexRows, Subject, Walked, empty_needles, walk};
