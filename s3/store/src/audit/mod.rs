//! The audit trail: what each commit has changed, and the recorder that receives those changes.
//!
//! `Transaction::commit` derives the changes from the rows that it writes, so no operation has to
//! report its own. They go to the recorder of the running task. If the task has no recorder, they
//! are not derived at all.

mod change;
mod scope;

pub use change::{Action, Change, Kind, Outcome};
pub(crate) use scope::{InFlight, is_recorded};
pub use scope::{Recorder, Source, attributed, inherited, recorded};
