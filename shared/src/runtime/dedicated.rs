//! A Tokio runtime with threads of its own, for work that no other work may delay.

use std::io;

use tokio::runtime::{Builder, Handle, Runtime};

/// A runtime whose threads end, and whose tasks are dropped, when it is dropped.
#[derive(Debug)]
pub struct DedicatedRuntime {
    /// The runtime, which is `None` only during drop.
    runtime: Option<Runtime>,
    handle: Handle,
}

impl DedicatedRuntime {
    pub fn start(thread_name: &str, threads: usize) -> io::Result<Self> {
        let mut builder = Builder::new_multi_thread();
        let runtime =
            builder.worker_threads(threads).thread_name(thread_name).enable_all().build()?;
        Ok(Self { handle: runtime.handle().clone(), runtime: Some(runtime) })
    }

    pub fn handle(&self) -> &Handle {
        &self.handle
    }
}

impl Drop for DedicatedRuntime {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            // The owner may be dropped in a task, which must not block.
            runtime.shutdown_background();
        }
    }
}
