//! The subcommands of `dulse collection`.

mod command;
mod delete;
mod list;
mod replication;

pub(crate) use command::CollectionCommand;
pub(crate) use list::label;
