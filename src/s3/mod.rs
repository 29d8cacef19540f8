//! S3: the gateway in a server or by itself, and the commands that look after it.

mod catalog;
mod catalog_url;
mod command;
mod gateway;
mod keys;
mod maintenance;
mod master_keys;
mod progress;
mod remote;
mod root_key;
mod usage;
mod users;

pub(crate) use self::{
    catalog_url::{CatalogArgs, S3AdminArgs},
    command::{administer, await_first_start, find_endpoint, find_full_access_key},
    gateway::{S3Args, S3GatewayArgs, S3Settings, run_gateway, start_s3, start_s3_on},
    maintenance::quarantine_orphans,
    master_keys::KeyFileArgs,
    remote::remote_masters,
};
