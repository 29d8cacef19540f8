//! Converts SeaweedFS's erasure-coded volumes to ordinary ones. The input is only read.
//!
//! Only live needles are copied, byte for byte, so no index rebuild can bring a deleted one back. A needle's
//! checksum covers its data alone; its cookie and metadata rely on the shard checksums or on parity, which
//! is why all shards are verified before the first needle is copied.
#![doc = ""]
#![doc = include_str!("FORMAT.md")]

mod checksums;
mod encoding;
mod import;
mod index;
mod layout;
mod output;
mod parity;
mod reader;
mod shards;
mod sources;
mod verify;

pub use import::{ImportOptions, ImportReport, Importer, Outcome, Phase, Progress};
pub use layout::BlockSizes;
pub use sources::{EcVolume, find_volumes};

pub use crate::disk::seaweedfs_shards::warn_about_shards;
