//! The rig for chaos: real servers in network namespaces, faults by name, clients that write down
//! what they were answered, and checks of that. [`chaos`] has the runs, the other files are the rig.
//!
//! Long runs of one kind of fault, with figures, are `scripts/check failover`;
//! this is the part of every change's tests, and the library that further chaos grows on. One fixed
//! schedule runs by default; the random ones are exhaustive tests.

#![cfg(target_os = "linux")]
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a test fails by panicking"
)]

mod body;
mod catalog_file;
mod chaos;
mod checks;
mod client;
mod cluster;
mod disk;
mod erasure;
mod fault;
mod history;
mod http;
mod nemesis;
mod network;
#[path = "../it/prerequisites.rs"]
mod prerequisites;
#[path = "../it/process.rs"]
mod process;
mod require;
mod s3;
#[path = "../it/s3_client/sigv4.rs"]
mod sigv4;
