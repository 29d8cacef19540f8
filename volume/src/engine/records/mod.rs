//! Iterates over the records of a volume file.

mod expired;
mod live;
mod scan;

pub(crate) use expired::expired_bytes;
pub(in crate::engine) use live::{LiveEntry, live_entries, live_entries_touching};
pub(in crate::engine) use scan::ON_BAD_SECTOR;
pub use scan::{Scanned, Scanner};
