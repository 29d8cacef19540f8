//! Lists deleted files, and brings deleted and overwritten ones back under their fids.
//!
//! `search` asks every server for the versions that it has, `history` merges the responses, and `doubts`
//! says what they may lack. `plan` decides what each file gets, `budget` whether the disks have the space,
//! and `writer` has the servers upload the versions again.

mod budget;
mod deleted;
mod doubts;
mod history;
mod plan;
mod run;
mod search;
#[cfg(test)]
mod testing;
mod writer;

pub use deleted::DeletedListing;
pub use run::{UndeleteOptions, Undeleted};
pub(crate) use search::Searcher;
