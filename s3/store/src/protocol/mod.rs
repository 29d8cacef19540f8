//! The pieces of HTTP and S3 that serving requests and sending them have in common.

pub mod connection;
pub mod headers;
pub mod query;
pub mod sha256;
pub mod signature;
pub mod timestamp;
