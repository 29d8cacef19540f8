//! The catalog contract on any engine that speaks PostgreSQL's protocol.
//!
//! Every transaction is serializable, reads included. A weaker read could see a commit and miss an earlier
//! one that is still being applied, which would defeat fences such as the seal of a fid batch.

mod batch;
mod catalog;
mod commit;
mod engine;
mod failure;
mod pool;
mod read;
mod schema;
mod session;
mod stored;
mod tls;
mod url;

pub use catalog::{Database, PostgresCatalog};
pub use url::DatabaseUrl;
