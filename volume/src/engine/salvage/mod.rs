//! Repairs a new replica with intact records from the one that it replaces, or from one in the
//! trash.
//!
//! - `staged`: verifies and repairs a received file before it is installed.
//! - `donor`: a replica that records are taken from.
//! - `successor`: identifies a record that has lost its timestamp.

mod donor;
mod staged;
mod successor;

pub(crate) use donor::former_record;
pub use donor::trashed_record;
pub use staged::repair_staged;
pub(crate) use successor::{Successor, successor_of};
