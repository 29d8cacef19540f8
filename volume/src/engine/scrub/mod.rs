//! Scrubbing: verifies a volume's needles from the disk while it is served and written.

mod book;
mod coded;
mod cold_file;
mod walk;

pub use book::{ScrubBook, ScrubEnd, ScrubFindings, ScrubSummary};
pub(crate) use coded::bytes_to_scrub;
pub use cold_file::Pace;
pub(crate) use walk::scrub_neighbours;
