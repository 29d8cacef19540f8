//! A client of another S3 store, for bucket replication and for imports.

pub mod client;
pub mod description;
pub mod error;
pub mod listing;
mod operation;
pub(crate) mod read;
pub mod request;
pub mod response;
pub mod seaweedfs;
pub mod write;
