//! Checks a volume: runs recovery's scan without writing, and compares the result with the stored
//! index.

mod files;
mod finding;

pub use files::{Checked, check_files};
pub use finding::Finding;
