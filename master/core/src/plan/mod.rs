//! The leader's decisions, as functions from what is known to what must be done.
//!
//! They are pure: no clock and no I/O, and randomness is passed in. The layers above execute the
//! results.

pub(crate) mod admission;
pub mod balance;
pub mod coding;
pub(crate) mod creation;
pub mod disk_types;
pub(crate) mod expiry;
pub mod growth;
pub(crate) mod new_volumes;
pub mod recovery;
pub mod replication;
pub mod restore;
pub mod staging;
