//! The command line: parses it together with the environment and the configuration file, and runs
//! the command that it names.

mod config_file;
mod defaults;
mod dispatch;
mod help;
mod hints;
mod master_dir;
mod parser;
mod relative_dir;
mod seaweedfs_flags;
mod server_file;
mod service_links;
mod settings;
mod surprising_values;
mod unknown_variables;

pub(crate) use dispatch::run;
