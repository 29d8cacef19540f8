//! The transition between replicas and shards, checked in every order of events within bounds.
//!
//! The masters' decisions and `Conversion::of` are the product's code. Volume servers are modelled, and
//! replication is abstract: a write commits on all members at once, and an epoch opens with equal logs.
//!
//! The volume has two needles. One is never written. The other is overwritten, with the same size, and
//! deleted, so the content of a replica or shard is the version of that needle.

mod cases;
mod faults;
mod leader;
mod promises;
mod replication;
mod scenario;
mod search;
mod servers;
mod tables;
mod weakened;
mod world;
