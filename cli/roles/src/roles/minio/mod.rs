//! How a server handles a directory that was meant for MinIO, or that has MinIO's data.

mod bucket_dirs;
mod data_dir;
pub(super) mod dialect;
mod inventory;
mod marker;
mod record;
pub(super) mod root_key_marker;
mod takeover;
mod transfer;

pub(super) use data_dir::{MinioDirs, refuse};
