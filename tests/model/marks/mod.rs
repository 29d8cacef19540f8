//! Marks, checked in every order of events within bounds: rollbacks of a disk, of a running process or of the
//! masters, `forget`, cancelled drains, and resets.
//!
//! Replicas, the planner, epoch changes and the rule for commit reports are the product's code. The calls between
//! them are modelled: heartbeats, polls, transfers, the removal of surplus replicas, and the two commands.
//!
//! The product sees only epochs and indexes, and `promises` only which writes each file holds. Leases are left to the
//! parent model.

mod cases;
mod faults;
mod machine;
mod masters;
mod promises;
mod scenario;
mod search;
mod steps;
mod tables;
mod weakened;
mod world;
