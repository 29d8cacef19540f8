//! Implements the catalog contract on any engine that speaks PostgreSQL's protocol.
//!
//! Once a reader has seen a commit, no other commit whose conditions that one invalidated may be
//! applied. Otherwise fences, such as the sealing of a fid batch, would not hold. Each
//! [`protocol::Protocol`] guarantees this in its own way.

mod batch;
mod catalog;
mod commit;
mod connection;
mod connector;
mod engine;
mod export;
mod failure;
mod locked_write;
mod locks;
mod pool;
mod protocol;
mod read;
mod schema;
mod search_path;
mod session;
mod stored;
mod timeouts;
mod tls;
mod trial;
mod url;

pub use catalog::{Database, PostgresCatalog};
#[cfg(test)]
pub(crate) use protocol::Protocol;
pub use trial::test_database;
pub use url::DatabaseUrl;
