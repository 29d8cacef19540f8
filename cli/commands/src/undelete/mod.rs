//! `dulse undelete`: brings deleted and overwritten files back under their fids.

mod command;
mod report;

pub(crate) use command::UndeleteArgs;
