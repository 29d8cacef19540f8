//! The subcommands of `dulse volume`, which administer the volumes of a running cluster.

mod coding;
mod command;
mod delete;
mod erase;
mod move_replica;
mod repair;
mod scrub;
mod show;
mod vacuum;
mod work;

pub(crate) use coding::{savings_line, summary as coding_summary};
pub use command::VolumeArgs;
