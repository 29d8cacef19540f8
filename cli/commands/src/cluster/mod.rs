//! The subcommands of `dulse cluster`.

mod balance;
mod command;
mod events;
mod finalize_upgrade;
mod masters;
mod new_secret;
mod prepare_stop;
mod recover;
mod replication;
mod servers;
mod survivor;
mod wait;

pub(crate) use command::ClusterCommand;
pub(crate) use masters::{add_masters, role_words};
pub use survivor::refuse_master_flag;
