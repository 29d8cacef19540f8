//! Carries requests between the roles of a process, and to other processes.
//!
//! - `local` and `disks`: within a `dulse server` with one directory, or with several.
//! - `own_master`: from a gateway to the other masters, until the one in its process is ready.
//! - `remote` and `primaries`: from a gateway to the servers of other processes.
//! - `starting_gateway`: from the S3 port to a gateway that may not have started.

pub mod disks;
pub mod local;
pub mod own_master;
mod primaries;
pub mod remote;
pub mod starting_gateway;
