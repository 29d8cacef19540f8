//! Reads the files of a single-drive MinIO server, as FORMAT.md describes them. All I/O here is
//! blocking.
//!
//! No file is opened for writing, and no data is returned before its MinIO checksum is verified.

mod bucket;
mod checksums;
mod content;
mod drive;
mod error;
mod inventory;
mod kms;
mod meaning;
mod msgpack;
mod server_config;
mod stream;
mod survey;
#[cfg(test)]
mod tests;
mod version;
mod walk;
mod xl_meta;

pub use bucket::BucketSettings;
pub use content::{Blocks, Content};
pub use drive::{Drive, SYSTEM_DIR, has_plain_files};
pub use error::{Error, Result};
pub use inventory::{Changes, Inventory};
pub use kms::KmsKey;
pub use server_config::ServerSetting;
pub use stream::{Cipher, NONCE_BYTES, Stream};
pub use survey::Survey;
pub use version::Version;
pub use walk::{Entry, Walk};
