//! Reads a generation of a backup in place: serves it over S3 and by fid, and restores single files from it.
//!
//! Nothing here writes to the backup, or copies a volume or the catalog.

mod catalog;
mod cluster_access;
mod credential;
mod fid_restore;
mod objects;
mod port;
mod volumes;

pub use credential::{is_key_of_served_backup, new_key};
pub use fid_restore::{FidRestore, NotRestored, Restored};
pub use objects::open_objects;
pub use port::BackupPort;
pub use volumes::BackupFiles;
