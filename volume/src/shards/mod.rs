//! The files of an erasure-coded volume, and how its needles are read from them. `SHARDS.md` has the format.
//!
//! A coded volume is an immutable *base*, split into shards, and a *stub* on each member, which holds the
//! base's rows and the log.
//!
//! - `descriptor`, `page`, `row`: the format. `stripe`, `records`: a base as a stream.
//! - `shard_file`, `store`: the shards on this server. `stub`: a member's volume file.
//! - `reader`: any bytes of a base from any k shards.
#![doc = ""]
#![doc = include_str!("../../SHARDS.md")]

mod descriptor;
mod page;
mod reader;
mod records;
mod row;
mod shard_file;
mod store;
mod stripe;
mod stub;
#[cfg(test)]
mod tests;

pub(crate) use descriptor::{BLOCK_PAGES, Descriptor};
pub(crate) use page::{PAGE_BYTES, PAYLOAD_BYTES, ShardChecksum, corrupt_pages};
pub(crate) use reader::{
    BaseReader, Distance, LOST, Pages, ShardAccess, UNAVAILABLE, confirm_shards, find_descriptor,
    spare_shards,
};
pub(crate) use records::RecordStream;
pub(crate) use row::{BaseRow, ROW_BYTES};
pub(crate) use shard_file::{MAX_LOST_PAGES, ShardFile, Trailer, parse_shard_name};
pub(crate) use store::ShardStore;
pub(crate) use stripe::{StripeEncoder, codec_of};
pub use stub::Stub;
