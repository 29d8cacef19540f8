//! Backups of a cluster. Each layer imports only those below it:
//!
//! - [`server`]: serves a backup in place, and restores single files from it.
//! - [`rounds`]: runs a backup or a restore.
//! - [`directory`]: the format of a backup directory.

pub mod directory;
pub mod rounds;
pub mod server;
