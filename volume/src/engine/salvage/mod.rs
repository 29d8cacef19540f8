//! Repairs a new replica with intact records from the one that it replaces, or from one in the
//! trash.
//!
//! - `staged`: verifies and repairs a received file before it is installed.
//! - `donor`: a replica that records are taken from.

mod donor;
mod staged;

pub use donor::trashed_record;
pub use staged::repair_staged;
