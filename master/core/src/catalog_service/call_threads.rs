//! The threads on which a leader serves the framed calls of gateways, one for each core.
//!
//! Raft's threads would miss heartbeats under this load, and the background runtime has only two. A
//! connection thread may block on a volume's disk, and would then hold up a whole gateway.

use std::{
    io,
    sync::{Arc, OnceLock},
    thread::available_parallelism,
};

use axum::{body::Bytes, extract::Request, response::Response};
use dulse_catalog::protocol::MAX_REQUEST_BYTES;
use dulse_shared::{
    net::{call::serve_calls, tasks::Tasks},
    runtime::dedicated::DedicatedRuntime,
    wire::Problem,
};
use futures_util::future::BoxFuture;

pub(super) struct CallThreads {
    tasks: Tasks,
    /// The runtime, which the first connection starts: a single server needs none. `None` if its
    /// threads could not be started.
    runtime: OnceLock<Option<DedicatedRuntime>>,
}

impl CallThreads {
    pub(super) fn new(tasks: &Tasks) -> Self {
        Self { tasks: tasks.clone(), runtime: OnceLock::new() }
    }

    /// Upgrades the connection of `request`, and serves its calls on these threads.
    pub(super) fn serve(
        &self,
        request: Request,
        handler: impl Fn(Bytes) -> BoxFuture<'static, Result<Bytes, Problem>> + Send + Sync + 'static,
    ) -> Response {
        let runtime = self.runtime.get_or_init(|| start().inspect_err(log_failure).ok());
        let _entered = runtime.as_ref().map(|runtime| runtime.handle().enter());
        serve_calls(request, MAX_REQUEST_BYTES, &self.tasks, Arc::new(handler))
    }
}

fn start() -> io::Result<DedicatedRuntime> {
    DedicatedRuntime::start("catalog-calls", available_parallelism().map_or(1, usize::from))
}

fn log_failure(error: &io::Error) {
    tracing::warn!(
        "cannot start the threads for S3 gateways, which will be served slowly: {error}"
    );
}
