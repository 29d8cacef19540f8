//! The administration of S3's identities and targets. Internal: it has no stable API.
//!
//! - `hook` serves `accounts` (IAM and STS) and `minio_admin` on the S3 port.
//! - `access_admin`, `dialect_admin`, `identity_admin` and `target_admin` serve the command line.
//! - `provisioning` applies declarations at a gateway's start.
//! - `declaration` is `dulse s3 apply`, and `user_import` copies the users of a MinIO.

pub mod access_admin;
mod accounts;
pub mod declaration;
pub mod dialect_admin;
#[cfg(test)]
mod gateway_tests;
pub mod hook;
mod identity_admin;
mod minio_admin;
pub mod provisioning;
pub mod target_admin;
mod user_import;
