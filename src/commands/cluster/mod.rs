//! The subcommands of `dulse cluster`.

mod command;
mod new_secret;
mod survivor;

pub(crate) use command::ClusterCommand;
pub(crate) use survivor::refuse_master_flag;
