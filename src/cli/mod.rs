//! The command line: parses it together with the environment and the configuration file, and runs
//! the command that it names.

mod config_file;
mod defaults;
mod dispatch;
mod help;
mod parser;
mod relative_dir;
mod seaweedfs_flags;
mod server_file;
mod service_links;
mod settings;
mod unknown_variables;

pub(crate) use dispatch::run;
pub(crate) use parser::Cli;
