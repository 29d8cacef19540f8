//! The actions of the admin pages. Each has a preview that changes nothing, a start, and progress.
//!
//! No master keeps state for them: a start returns a ticket, with which any later leader can tell the
//! progress.

mod encoding;
mod files;
mod jobs;
mod request;
mod steps;

pub(crate) use request::{ActionOutcome, ActionRequest, Step};
pub(crate) use steps::perform;
