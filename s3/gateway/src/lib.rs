//! The S3 protocol, and the background work on all objects.
//!
//! The layers, top first. Each imports only those below it.
//!
//! - `compat`: superseded public interfaces.
//! - `admin`: the operator's interface to check, quarantine and rebuild.
//! - `rebuild`: restores catalog rows from the records of quarantined needles.
//! - `import`: copies buckets from another store.
//! - `api`: the request pipeline, and the operations.
//! - `gateway`: what requests and workers share.
//! - `workers`: garbage collection, lifecycle, events and replication.

pub mod admin;
pub mod api;
#[cfg(test)]
mod encryption_tests;
pub mod gateway;
pub mod import;
pub mod rebuild;
#[cfg(test)]
mod simulation;
pub mod workers;

pub use dulse_s3_store::audit;
