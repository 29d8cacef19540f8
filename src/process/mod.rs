//! What every command and role needs from the operating system: exit codes, signals, threads and limits.

mod allocator;
mod exit;
mod resources;
mod signals;

pub(crate) use exit::{Exit, one_line};
pub(crate) use resources::{
    background_runtime, connection_threads, raise_open_files, restrict_file_permissions,
};
pub(crate) use signals::{Signals, listen_for};
