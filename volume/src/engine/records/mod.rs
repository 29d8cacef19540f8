//! Iterates over the records of a volume file.

mod live;
mod scan;

pub(in crate::engine) use live::{LiveEntry, live_entries};
pub use scan::{Scanned, Scanner};
