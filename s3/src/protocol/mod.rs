//! The pieces of HTTP and S3 that serving requests and sending them have in common.

pub(crate) mod connection;
pub(crate) mod headers;
pub(crate) mod query;
pub(crate) mod signature;
pub(crate) mod timestamp;
