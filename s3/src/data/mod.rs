//! Objects' bytes: fid batches, needle I/O and checksums, and the writes and reads made of them.

pub(crate) mod amendment;
pub(crate) mod arrival;
pub(crate) mod checksums;
pub(crate) mod completion;
pub(crate) mod downloads;
pub(crate) mod encryption;
pub(crate) mod fids;
pub(crate) mod http_needles;
pub(crate) mod ingest;
mod late_checksums;
pub(crate) mod needles;
pub(crate) mod read;
pub(crate) mod record;
mod shared_md5;
pub(crate) mod spool;
pub(crate) mod storage;
pub(crate) mod write;
