//! `--master-dir`: the directories in which `dulse server` keeps its masters' state, if that is not
//! in its data directories.
//!
//! The server never moves that state. It refuses a start that would leave it behind, and says what
//! to move.
//!
//! - [`record`]: the file by which a data directory names the masters' directories.
//! - [`validation`]: compares the flag with those records, and with where the state is.

mod record;
mod validation;

pub use record::MasterDirs;
pub(super) use record::{MASTER_DIR, MasterDir, set_master_aside};
pub(super) use validation::{parse_flag, validate};
