//! `dulse status`, which shows the health of a cluster.

mod check;
mod command;
mod event_targets;
mod inventory;
mod machines;
mod report;
mod server_rows;

pub(crate) use command::StatusArgs;
