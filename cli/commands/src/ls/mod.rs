//! `dulse ls`: lists the files that are stored by fid, or compares them with an application's list.

mod command;
mod output;

pub(crate) use command::LsArgs;
