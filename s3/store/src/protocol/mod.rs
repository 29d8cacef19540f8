//! The pieces of HTTP and S3 that serving requests and sending them have in common.

pub mod connection;
pub mod headers;
pub mod query;
pub mod signature;
pub mod timestamp;
