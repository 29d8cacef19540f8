//! The leader's decisions, as functions from what is known to what must be done.
//!
//! They are pure: no clock and no I/O, and randomness is passed in. The layers above execute the
//! results.

pub(crate) mod admission;
pub(crate) mod balance;
pub mod coding;
pub(crate) mod creation;
pub(crate) mod expiry;
pub(crate) mod growth;
pub(crate) mod new_volumes;
pub(crate) mod recovery;
pub mod replication;
pub(crate) mod restore;
