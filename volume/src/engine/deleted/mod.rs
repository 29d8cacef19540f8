//! The deleted and overwritten versions of needles, which `dulse undelete` can bring back.
//!
//! - `ended`: finds them in a replica.
//! - `saved_file`: the format in which the trash keeps them.
//! - `saving`: moves them there before a compaction drops them.
//! - `versions`: deletes the live versions that an erase has chosen.

mod ended;
mod saved_file;
mod saving;
mod versions;

pub(crate) use ended::{EndedVersion, EndedVersions, has_ended_version, newest_stamp};
pub(crate) use saved_file::{SavedVersions, write_in_spare_space};
pub(crate) use saving::{SaveError, Saved, check_space, is_exempt, is_kept, record_lapse, save};
pub(crate) use versions::{delete_versions, stamp_in_log};
