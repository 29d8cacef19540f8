//! The embedded catalog: ordered rows, the same on every master.
//!
//! Commits are entries of the Raft log. `state` applies them in memory, and `persist` later flushes
//! them to `catalog.redb` ([`file`]), always up to one log position. A start replays the log from there.
//!
//! Every read of the file is verified (`checked_file`, `view`). A damaged catalog serves and decides nothing until it
//! is replaced by another master's (`transfer`) or, as a last resort, salvaged (`salvage`).

mod changed_rows;
mod checked_file;
mod checksum_file;
mod commit_size;
mod corruption;
mod database;
mod disk_file;
mod file;
mod merge;
mod outdated;
mod page_checksums;
mod persist;
mod rows;
mod salvage;
mod scrub;
mod shadow;
mod shrink;
mod state;
#[cfg(test)]
mod tests;
mod transfer;
mod view;

pub use commit_size::{json_bytes, json_text_bytes, text_bytes};
pub(crate) use corruption::guarded;
pub use corruption::is_corrupt;
pub(crate) use database::checksums_path;
pub use outdated::mark_outdated;
pub(crate) use rows::{CATALOG_FILE, Catalog};
pub(crate) use scrub::{Scrub, ScrubStep};
