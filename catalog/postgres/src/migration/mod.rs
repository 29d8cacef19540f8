//! Moves a cluster's catalog between the masters and a database.
//!
//! ```text
//! step        source    target
//! begin       current   receiving   copy and compare all rows, and follow the change log
//! freeze      frozen    receiving   apply the last changes; a thaw makes the source current again
//! retire      retired   receiving
//! activate    retired   current
//! ```
//!
//! Each step is a conditional commit to one placement row, so at most one back end ever serves, and the two
//! rows say where an interrupted run continues. A source without a change log is frozen from the beginning.

mod copy;
mod digest;
mod maintenance;
mod progress;
mod readiness;
mod steps;
mod transfer;

pub use maintenance::{CatalogStatus, DatabaseContent};
pub use progress::{Migrated, Progress};
pub use steps::{Backend, Migration};
