//! Intact records of a replica that is being replaced, or is in the trash, repair the one that succeeds it.
//!
//! - `staged`: verifies and repairs a received file before it is installed.
//! - `donor`: a replica that records are taken from.

mod donor;
mod staged;

pub use donor::trashed_record;
pub use staged::repair_staged;
