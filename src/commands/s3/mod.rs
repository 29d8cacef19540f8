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
mod output;
mod replication;
mod targets;
mod usage;
mod users;

pub(crate) use command::S3GatewayArgs;
pub(crate) use env::{await_first_key, find_endpoint, find_full_access_key, print_env_failure};
