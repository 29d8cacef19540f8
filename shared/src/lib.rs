//! The words and wire types that masters, volume servers and clients share, and the few tools
//! that all of them need.
//!
//! - [`id`]: needle keys, fids, volume ids, replica placement, ttl: pure values.
//! - [`wire`]: what goes over HTTP as JSON, without logic.
//! - [`net`]: listening, calling peers, background tasks, telemetry.
//! - [`disk`]: directories, locked and made so that a crash does not undo it.
//! - [`traffic`] and [`history`]: what servers count of their requests, and what graphs show of it.
//! - [`capacity`]: how much of a disk each kind of work may use.
//! - [`memory`]: the memory limit, and the share of each buffer pool.
//! - [`clock`]: the only place that reads a clock.

mod address;
pub mod capacity;
pub mod clock;
pub mod disk;
pub mod history;
pub mod id;
pub mod memory;
pub mod net;
pub mod plural;
mod runtime;
pub mod size;
pub mod text_file;
pub mod traffic;
pub mod version;
pub mod wire;
