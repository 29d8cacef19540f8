//! The chaos rig: real servers in network namespaces, named faults, clients that record a history,
//! and checks of that history. [`chaos`] has the runs, and the other modules support them.
//!
//! One fixed schedule runs by default, and the random ones are exhaustive tests. For long, measured
//! runs of one kind of fault, see `scripts/check failover`.
//!
//! `DULSE_RIG_SEED` seeds the schedule and the clients. `DULSE_RIG_FAULTS` is the number of faults
//! in an S3 or erasure coding run. Erasure coding runs ignore `DULSE_RIG_SCHEDULE`.

#![cfg(target_os = "linux")]
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a test fails by panicking"
)]
#![allow(clippy::print_stdout, reason = "a test prints what explains its failure")]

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
mod linearizability;
mod nemesis;
mod network;
#[path = "../it/prerequisites.rs"]
mod prerequisites;
#[path = "../it/process.rs"]
mod process;
mod race;
mod require;
mod s3;
#[path = "../it/s3_client/sigv4.rs"]
mod sigv4;
mod sync_fault;
