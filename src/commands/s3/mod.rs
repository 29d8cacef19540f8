//! The subcommands of `dulse s3`.

mod apply;
mod catalog;
mod catalog_test;
mod command;
mod dialect;
mod identities;
mod import;
mod keys;
mod maintenance;
mod master_keys;
mod migration_progress;
mod output;
mod replication;
mod targets;
mod ungrouped;
mod usage;
mod users;

pub(crate) use command::{S3GatewayArgs, await_first_start, find_endpoint, find_full_access_key};
