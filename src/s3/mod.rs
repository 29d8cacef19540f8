//! S3: the gateway in a server or by itself, and the commands that look after it.

mod command;
mod gateway;
mod keys;
mod maintenance;
mod remote;
mod root_key;
mod usage;
mod users;

pub(crate) use self::{
    command::{administer, await_first_start, find_endpoint, find_full_access_key},
    gateway::{S3Args, S3GatewayArgs, S3Settings, run_gateway, start_s3, start_s3_on},
    maintenance::quarantine_orphans,
    remote::remote_masters,
};
