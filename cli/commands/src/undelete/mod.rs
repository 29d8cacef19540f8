//! `dulse undelete`: brings deleted and overwritten files back under their fids.
//!
//! `search` asks every server for the versions that it has, and `history` merges the responses. `plan`
//! decides what each file gets, `budget` whether the disks have the space, and `writer` has the servers
//! upload the versions again.

mod budget;
mod command;
mod history;
mod plan;
mod report;
mod search;
mod writer;

pub use command::UndeleteArgs;
pub(crate) use search::Searcher;
