//! A model checker for the replication protocol, which drives the product's own code through every
//! order of events within bounds.
//!
//! `cases` shows that no order violates a guarantee. `weakened` shows that each rule is needed,
//! because without it some order does. Rules are broken around the product's code, never in it.
//! `staging` does both for moves, `marks` for rollbacks and resets, and `coding` for erasure coding.

#![cfg(test)]
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

mod ahead;
mod cases;
mod coding;
mod engines;
mod explore;
mod intern;
mod marks;
mod monitor;
mod scenario;
mod server;
mod staging;
mod steps;
mod tables;
mod weakened;
mod world;
