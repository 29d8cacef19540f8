//! Repairs a new replica with intact records from the one that it replaces, or from one in the
//! trash.
//!
//! - `staged`: verifies and repairs a received file before it is installed.
//! - `donor`: a replica that records are taken from.
//! - `landmarks`: identifies a record that has lost its timestamp.
//! - `version`: whether an intact record is the corrupt one's version.

mod donor;
mod landmarks;
mod staged;
pub mod version;

pub(crate) use donor::former_record;
pub use donor::trashed_record;
pub(crate) use landmarks::{Landmarks, Successor, shared_end_after, successor_of};
pub use staged::repair_staged;
