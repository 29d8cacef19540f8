//! Lists the files that are stored by fid, or compares them with an application's list.
//!
//! Each volume's listing is spooled to disk. Chunks and the listed fids are then joined with one volume
//! at a time, so the memory does not grow with the number of volumes.

mod buckets;
mod compare;
mod fetch;
mod files;
mod join;
mod scratch;
mod spool;
mod wanted;

pub use compare::{CompareOptions, DEFAULT_OLDER_THAN, FileComparison};
pub(crate) use fetch::{Scope, Spooled, blocking, fetch_all, holders_of, unknown_collection};
pub(crate) use files::conclude;
pub use files::{ListOptions, ListedFile, Listing};
pub use join::{Counts, Difference};
pub(crate) use scratch::Scratch;
