//! S3's metadata in the catalog: row keys and types, pure transitions, and the only commit path.

pub mod access;
pub mod background;
pub mod bucket;
pub(crate) mod bucket_scope;
pub mod clock;
pub mod codec;
pub mod dialect;
pub mod encryption;
pub mod endpoints;
pub mod events;
pub mod gc;
pub mod keys;
pub mod object;
pub mod recovery;
pub mod replication;
pub mod rows;
pub mod store;
pub mod transaction;
pub mod walk;
pub mod xml;
