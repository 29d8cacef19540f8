//! The deleted and overwritten versions of needles, which `dulse undelete` can bring back.
//!
//! - `ended`: finds them in a replica.
//! - `saved_file`: the format in which the trash keeps them.
//! - `saving`: moves them there before a compaction drops them.

mod ended;
mod saved_file;
mod saving;

pub(crate) use ended::{EndedVersion, EndedVersions, has_ended_version, newest_stamp};
pub(crate) use saved_file::SavedVersions;
pub(crate) use saving::{SaveError, check_space, is_kept, leave_gap, save};
