//! Removes all that is left of deleted, overwritten and expired files, and says what remains.
//!
//! `run` has the steps. `cleanup` deletes the needles that are still live although their files have
//! ended, and `leftovers` decides which chunks those are. `surveys` says what the servers still hold.

mod cleanup;
mod leftovers;
mod options;
mod run;
mod surveys;

pub use options::EraseOptions;
pub use run::Erased;
