//! Copies buckets from another S3 store, or from MinIO's directory.
//!
//! Each imported row records its origin, so a run needs no other state: it walks the source's listing and
//! the catalog side by side, and brings each key up to date.
//!
//! A *restore* is an import with a prefix, a destination or overwriting. Its source is usually a backup, and older than
//! the bucket here. So it deletes nothing, changes no existing setting, and replaces a version only by overwriting.
//! [`from_backup`] reads a backup's own rows instead, and so also knows what S3 does not show.

mod bucket;
mod copy;
mod destination;
mod failure;
pub mod from_backup;
mod histories;
mod job;
mod key;
mod lifecycle_rules;
mod minio_settings;
mod notification_rules;
mod options;
mod overwrite;
mod parts;
mod plan;
mod removal;
mod report;
mod run;
mod settings;
mod source;
mod upkeep;
mod verify;

pub use options::{ImportOptions, ImportSource};
pub use report::{ImportCounts, ImportFinding};
pub use run::Import;
pub use source::{Source, describe_uploads, open_drive, refuse_unsupported};
