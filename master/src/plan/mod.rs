//! Decisions as data: each plan takes what is known and returns what is to be done.
//!
//! Pure: no clock, no I/O, chance passed in. The executor performs them.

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
