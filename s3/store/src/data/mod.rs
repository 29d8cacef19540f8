//! The bytes of objects: fid batches, needle I/O, checksums, and the uploads and downloads that are
//! built on them.

pub mod amendment;
pub mod arrival;
pub mod checksums;
pub mod completion;
pub mod copy;
pub(crate) mod downloads;
pub mod encryption;
pub(crate) mod fids;
pub mod http_needles;
pub mod ingest;
mod late_checksums;
mod needle_write;
pub mod needles;
pub mod part_location;
pub mod read;
pub mod record;
mod retained;
mod shared_md5;
pub mod spool;
pub mod storage;
pub mod write;
