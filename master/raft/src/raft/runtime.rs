//! A Tokio runtime with threads dedicated to Raft. They run its core, its requests and the cluster
//! port, so that neither an upload nor a report of 100,000 volumes delays a heartbeat.

use std::io;

use tokio::runtime::{Builder, Handle, Runtime};

/// The number of Raft threads: one for the core, and one to encode and decode large messages
/// meanwhile.
const THREADS: usize = 2;

/// The Tokio runtime dedicated to Raft. Dropping it ends its threads and drops their tasks.
#[derive(Debug)]
pub(super) struct RaftRuntime {
    /// The runtime, which is `None` only during drop.
    runtime: Option<Runtime>,
    handle: Handle,
}

impl RaftRuntime {
    pub(super) fn start() -> io::Result<Self> {
        let mut builder = Builder::new_multi_thread();
        let runtime = builder.worker_threads(THREADS).thread_name("raft").enable_all().build()?;
        Ok(Self { handle: runtime.handle().clone(), runtime: Some(runtime) })
    }

    pub(super) fn handle(&self) -> &Handle {
        &self.handle
    }
}

impl Drop for RaftRuntime {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            // The last clone of a node may be dropped in a task of another runtime, which must not
            // block.
            runtime.shutdown_background();
        }
    }
}
