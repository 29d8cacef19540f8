//! What every command and role needs from the operating system: exit codes, signals, threads and
//! limits.

mod allocator;
mod error;
mod exit;
pub mod progress_bar;
mod resources;
mod signals;

pub use error::{damaged, failed, request_failed};
pub use exit::{Exit, one_line};
pub use resources::{
    background_runtime, connection_threads, raise_open_files, restrict_file_permissions,
};
pub use signals::{Signals, listen_for};
