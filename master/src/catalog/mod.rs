//! Which object is where: rows in the order of their keys, the same on every master.
//!
//! Their changes are commits in Raft's log. [`rows`] applies them to memory, and writes them to
//! `catalog.redb` ([`file`]) some time later, always up to one position in the log: a start goes on
//! from there with the log, and the log is kept until then.

mod commit_queue;
mod file;
mod merge;
mod routes;
mod rows;
mod service;
#[cfg(test)]
mod tests;
mod transfer;

pub(crate) use rows::{CATALOG_FILE, Catalog};
pub use service::CatalogService;
