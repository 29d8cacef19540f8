//! `dulse ls`: lists the files that are stored by fid, or compares them with an application's list.

mod command;
mod output;

pub use command::LsArgs;
