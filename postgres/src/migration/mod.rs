//! Moves a cluster's catalog between the masters and a database.
//!
//! ```text
//! step        source    target
//! begin       current   receiving
//! freeze      frozen    receiving   copy, then compare digests; an abort makes the source current
//! retire      retired   receiving
//! activate    retired   current
//! ```
//!
//! Each step is a conditional commit to one placement row, so at most one back end ever serves, and the two
//! rows say where an interrupted run continues.

mod copy;
mod digest;
mod maintenance;
mod steps;

pub use maintenance::{CatalogStatus, DatabaseContent};
pub use steps::{Backend, Migrated, Migration, Progress};
