//! The masters' replicated log and state.
//!
//! The layers, top first. Each imports only those below it.
//!
//! - `testing`: fixtures for the tests, including those of the crates above.
//! - `key_range`: allocates needle keys from ranges that the log grants.
//! - `cluster_log`: the log as the crates above see it.
//! - `raft`: the replicated log, elections and membership.
//! - `catalog`: this master's store of the embedded catalog.
//! - `cluster_state`: the replicated state machine.
//! - `storage`: database files that wait while the disk is full.
//! - `finding`: health findings.
//! - `config`: the settings.

pub mod catalog;
pub mod cluster_log;
pub mod cluster_state;
pub mod config;
pub mod finding;
pub mod key_range;
pub mod raft;
mod storage;
pub mod testing;
