//! A client of another S3 store, for bucket replication and for imports.

pub(crate) mod client;
pub(crate) mod description;
pub(crate) mod error;
pub(crate) mod listing;
pub(crate) mod read;
pub(crate) mod request;
pub(crate) mod response;
pub(crate) mod write;
