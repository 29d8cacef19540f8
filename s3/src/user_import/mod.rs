//! Copies a MinIO server's users, groups, policies and service accounts, with their secret keys.
//!
//! The import changes nothing that clients have used, and gives no key more access than it had. A
//! statement, policy or group that cannot be copied is left out if it only allows access. If it may
//! deny access, the identities that depend on it are imported disabled.

mod archive;
mod copy;
mod directory;
mod reduction;

pub(crate) use copy::import;
