//! The embedded catalog: ordered rows, the same on every master.
//!
//! Commits are entries of the Raft log. [`state`] applies them in memory, and [`persist`] later flushes
//! them to `catalog.redb` ([`file`]), always up to one log position. A start replays the log from there.
//!
//! Every read of the file is verified ([`view`]). A damaged catalog serves and decides nothing until it
//! is replaced by another master's ([`transfer`]) or, as a last resort, salvaged ([`salvage`]).

mod checked_file;
mod commit_queue;
mod commit_size;
mod corruption;
mod file;
mod forwarder;
mod lineage;
mod merge;
mod offer_deadlines;
mod persist;
mod routes;
mod rows;
mod salvage;
mod service;
mod shadow;
mod shrink;
mod state;
#[cfg(test)]
mod tests;
mod transfer;
mod view;

pub(crate) use commit_size::text_bytes;
pub(crate) use corruption::is_corrupt;
pub(crate) use rows::{CATALOG_FILE, Catalog};
pub use service::CatalogService;
