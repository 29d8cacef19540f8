//! The shard format of erasure-coded volumes, and reads that reconstruct from it. It touches no file.
//!
//! A coded volume is an immutable *base*, split into shards, and a *stub* on each member, which holds the
//! base's rows and the log.
//!
//! - `descriptor`, `page`, `row`, `trailer`: the format. `stripe`, `records`: a base as a stream.
//! - `reader`: any bytes of a base from any k shards.
//!
//! The files are in `disk::shard_file` and `disk::stub`, and the work on them in `coding`.

mod descriptor;
mod page;
mod reader;
mod records;
mod row;
mod stripe;
mod trailer;

pub(crate) use descriptor::{BLOCK_PAGES, Descriptor};
#[cfg(test)]
pub(crate) use page::seal;
pub(crate) use page::{PAGE_BYTES, PAYLOAD_BYTES, ShardChecksum, corrupt_pages, mark_lost};
pub(crate) use reader::{
    BaseReader, LOST, Pages, ShardAccess, ShardProximity, UNAVAILABLE, confirm_shards,
    find_descriptor, spare_shards,
};
pub(crate) use records::RecordStream;
pub(crate) use row::{BaseRow, ROW_BYTES};
pub(crate) use stripe::{StripeEncoder, codec_of};
pub(crate) use trailer::{MAX_LOST_PAGES, Trailer};
