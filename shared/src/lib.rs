//! The identifiers, wire types and infrastructure that masters, volume servers and clients share.
//!
//! - [`id`]: needle keys, fids, volume ids, replica placement and TTL.
//! - [`wire`]: the JSON bodies of HTTP requests and responses.
//! - [`net`]: listeners, peer clients, background tasks and telemetry.
//! - [`disk`]: durable creation and locking of directories.
//! - [`traffic`] and [`history`]: request counters, and their time series for graphs.
//! - [`capacity`]: how much of a disk each kind of work may use.
//! - [`memory`]: the memory limit, and the share of each buffer pool.
//! - [`clock`]: the only place that reads a clock.

mod address;
pub mod backoff;
pub mod capacity;
pub mod clock;
pub mod disk;
pub mod duration;
pub mod form;
pub mod history;
pub mod id;
pub mod memory;
pub mod mount_table;
pub mod net;
pub mod pacer;
pub mod platform;
pub mod plural;
#[cfg(feature = "process")]
pub mod process;
pub mod runtime;
pub mod shell;
pub mod size;
pub mod terminal;
pub mod text_file;
pub mod timestamp;
pub mod traffic;
pub mod version;
pub mod wire;
