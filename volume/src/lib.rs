//! The volume server: stores needles in append-only volume files, replicates them and serves them.
//!
//! Its layers, top first. Each imports only from those below it.
//!
//! - [`server`]: assembles, starts and stops a volume server.
//! - [`offline`]: checks, repairs, exports and imports a directory that no server has open.
//! - [`http`]: the public port.
//! - `cluster`: heartbeats to the masters, and the routes of the cluster port.
//! - `coding`: erasure coding jobs, and shard traffic between servers.
//! - `replication`: log streams, file transfers and needle repairs between replicas.
//! - [`maintenance`]: scrubs, vacuums and purges of the trash.
//! - [`io`]: async reads and writes of needles, in bounded memory.
//! - [`store`]: all volumes and directories of a server.
//! - [`engine`]: one volume: its log, map, recovery and compaction.
//! - [`replica`]: the replication protocol, as a pure state machine.
//! - [`disk`]: data directories and files. Nothing else touches the file system.
//! - `erasure`: the shard format, and reconstruction from any k shards.
//! - [`config`]: the server's settings.
//! - [`mod@format`]: the volume file format, as a pure codec.

mod cluster;
mod coding;
pub mod config;
pub mod disk;
pub mod engine;
mod erasure;
pub mod format;
pub mod http;
pub mod io;
pub mod maintenance;
pub mod offline;
pub mod replica;
mod replication;
pub mod server;
pub mod store;

pub use cluster::masters::Masters;
pub use config::{
    DirConfig, DirLimits, VolumeOptions, VolumeServerConfig, check_volume_size_limit,
};
pub use replication::Replicator;
pub use server::{VolumeServer, VolumeStartError};
