//! The servers of the `dulse` program. Each layer imports only those below it:
//!
//! - [`roles`]: starts and stops `dulse server`, `master`, `volume` and `s3`.
//! - [`admin`]: access to a running cluster's S3 data.
//! - [`flags`]: the flags of the roles, shared flags, and the parsers of their values.
//! - [`command_log`]: records a command's changes to S3 in the access log.
//! - [`routing`]: carries requests between the roles of a process, and to other processes.
//! - [`s3_catalog`]: remote access to the masters' catalog.

pub mod admin;
pub mod command_log;
mod complete_replicas;
pub mod flags;
pub mod roles;
pub mod routing;
pub mod s3_catalog;
