//! The subcommands of `dulse cluster`.

mod command;
mod new_secret;
mod survivor;

pub use command::ClusterCommand;
pub use survivor::refuse_master_flag;
