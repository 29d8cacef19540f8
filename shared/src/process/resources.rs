//! The threads of a server, its open file limit and its umask.

use crate::{net::connection_threads::ConnectionThreads, platform};
use rustix::{
    fs::Mode,
    process::{Resource, getrlimit, setrlimit, umask},
};
use tokio::runtime::{Builder, Runtime};

use super::Exit;

/// The number of threads of the background runtime. There is little background work, but one task
/// must not delay the others.
const BACKGROUND_THREADS: usize = 2;

/// Builds the runtime for everything but connections: heartbeats, Raft and background work.
pub fn background_runtime() -> Result<Runtime, Exit> {
    Builder::new_multi_thread().worker_threads(BACKGROUND_THREADS).enable_all().build().map_err(
        |error| {
            Exit::Failed(format!("cannot start {BACKGROUND_THREADS} background threads: {error}"))
        },
    )
}

/// Starts the threads that serve connections, one per core.
pub fn connection_threads() -> Result<ConnectionThreads, Exit> {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    ConnectionThreads::start(cores)
        .map_err(|error| Exit::Failed(format!("cannot start {cores} connection threads: {error}")))
}

/// Tightens the umask, so that new files are writable only by their owner, and readable only by the
/// owner and the group.
pub fn restrict_file_permissions() {
    let mask = Mode::WGRP | Mode::RWXO;
    umask(umask(mask) | mask);
}

/// Raises the open file limit as far as possible without privileges. Every connection and every
/// volume needs descriptors, and the usual 1,024, or 256 on macOS, is too few for either.
pub fn raise_open_files() {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = platform::max_open_files();
    if let Err(error) = setrlimit(Resource::Nofile, limit) {
        tracing::warn!("cannot raise the open file limit (ulimit -n): {error}");
    }
}
