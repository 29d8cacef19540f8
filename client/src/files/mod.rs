//! Stores, reads and deletes files: the client itself.

pub(crate) mod chunks;
pub(crate) mod client;
pub(crate) mod download;
pub(crate) mod location_cache;
pub(crate) mod masters;
pub(crate) mod needle_info;
pub(crate) mod source;
pub(crate) mod upload;
