//! Iterates over the records of a volume file.

mod describe;
mod live;
mod reader;
mod scan;

pub(crate) use describe::{NeedleVisitor, describe_live};
pub(in crate::engine) use live::{
    LiveEntry, live_entries, live_entries_touching, tombstone_entries, visit_live,
};
pub(crate) use reader::{Described, RecordReader};
pub(in crate::engine) use scan::ON_BAD_SECTOR;
pub use scan::{Scanned, Scanner};
