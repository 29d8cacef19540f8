//! The sources of an import: a running S3 store, or MinIO's data directory. The rest of the import
//! treats them alike, except for how checksums are verified and for the settings that only the
//! directory has.

mod directory;
mod directory_keys;
mod found;
mod keys;
mod listings;
mod online;
mod online_keys;
mod store;
mod version;

pub(super) use directory::RequiredFeatures;
pub use directory::{describe_uploads, open_drive, refuse_unsupported};
pub(super) use found::{ByteStream, History, OpenedVersion};
pub(super) use keys::{SourceKeys, check_current, complete_etag, history_of_unlisted};
pub(super) use listings::Listings;
pub use store::Source;
pub(super) use version::SourceVersion;
