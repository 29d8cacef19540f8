//! The volume server: keeps needles in append-only volume files and answers for them.
//!
//! - [`mod@format`]: the files as bytes, pure.
//! - [`disk`]: the only place that touches files.
//! - [`engine`]: one volume: recovery, appends, lookups.
//! - [`replica`]: one member of a volume's log, pure.
//! - [`writer`], [`reader`]: a volume from the runtime's side.
//! - [`shards`], `coding`: the files of erasure-coded volumes, and the work on them.
//! - [`http`]: the public port.
//! - [`maintenance`]: what is done to volumes in the background.
//! - [`offline`]: a directory that no server has open.

pub mod admin;
mod answer_memory;
mod coding;
pub mod config;
pub mod copies;
pub mod disk;
pub mod engine;
mod file_read;
pub mod format;
mod gauges;
pub mod heartbeat;
pub mod http;
pub mod large_needle;
pub mod maintenance;
pub mod masters;
pub mod needle_data;
pub mod offline;
mod pacer;
pub mod purge;
mod read_buffer;
pub mod reader;
pub mod replica;
pub mod server;
pub mod shards;
pub mod store;
mod unserved;
mod warnings;
mod watch;
pub mod writer;

pub use config::{DirConfig, DirLimits, VolumeServerConfig, check_volume_size_limit};
pub use server::{VolumeOptions, VolumeServer, VolumeStartError};
