//! The audit trail: what a commit has changed, and who is told of it.
//!
//! `Transaction::commit` derives the changes from the rows that it writes, so no operation reports its own. They go to
//! the recorder of the running task, and are not derived at all if it has none.

mod change;
mod scope;

pub use change::{Action, Change, Kind, Outcome};
pub(crate) use scope::{InFlight, is_recorded};
pub use scope::{Recorder, Source, attributed, inherited, recorded};
