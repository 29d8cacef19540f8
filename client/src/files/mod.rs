//! Stores, reads and deletes files: the client itself.

pub(crate) mod chunks;
pub mod client;
mod cluster_port;
pub mod download;
mod leftovers;
pub mod link;
pub(crate) mod location_cache;
pub(crate) mod masters;
pub mod needle_info;
mod partial_read;
mod parts;
pub mod source;
mod submit;
pub mod timeouts;
pub mod upload;
