//! The subcommands of `dulse s3`.

mod apply;
mod catalog;
mod catalog_test;
mod command;
mod dialect;
mod env;
mod identities;
mod import;
mod keys;
mod maintenance;
mod master_keys;
mod migration_progress;
mod replication;
mod targets;
mod usage;
mod users;

pub use command::S3GatewayArgs;
pub use env::print_env_failure;
pub(crate) use env::{await_first_key, find_endpoint, find_full_access_key};
