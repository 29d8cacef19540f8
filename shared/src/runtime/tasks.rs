//! Tracks background tasks, so that shutdown can wait for them. A panic in an essential task shuts
//! the process down gracefully.
//!
//! Futures are boxed before they are spawned, so that the runtime's task code is compiled once, and not for
//! every caller.

use std::{
    future::Future,
    panic::AssertUnwindSafe,
    sync::{Arc, OnceLock},
    time::Duration,
};

use futures_util::{FutureExt, future::BoxFuture};
use tokio::runtime::Handle;
use tokio_util::{
    sync::CancellationToken,
    task::{AbortOnDropHandle, TaskTracker},
};

use super::connection_threads::ConnectionThreads;

/// A set of tasks that shut down together. Cheap to clone; all clones are the same set.
#[derive(Clone, Debug, Default)]
pub struct Tasks {
    stopping: CancellationToken,
    tracker: TaskTracker,
    failure: Arc<OnceLock<Failure>>,
    /// The threads that serve connections. If `None`, the background runtime does.
    connections: Option<ConnectionThreads>,
    /// The runtime for work that is not tied to one request. If `None`, the caller's runtime.
    background: Option<Handle>,
}

/// The fatal error that stopped a set of tasks.
#[derive(Debug)]
struct Failure {
    reason: String,
    needs_restart: bool,
}

impl Tasks {
    /// Creates an empty set that runs everything on the caller's runtime.
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates an empty set that serves connections on `connections`, and runs background tasks on
    /// `background`.
    pub fn placed(connections: ConnectionThreads, background: Handle) -> Self {
        Self { connections: Some(connections), background: Some(background), ..Self::default() }
    }

    /// Returns a handle to the same set that runs background tasks and connections on `runtime`.
    pub fn on(&self, runtime: Handle) -> Self {
        Self { connections: None, background: Some(runtime), ..self.clone() }
    }

    /// Creates an empty set on the same threads, with its own shutdown and failure state.
    pub fn independent(&self) -> Self {
        let connections = self.connections.clone();
        let background = self.background.clone();
        Self { connections, background, ..Self::default() }
    }

    /// Spawns an essential task. If it panics, [`Tasks::fail`] stops the process.
    pub fn spawn(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        self.spawn_essential(name, task.boxed());
    }

    /// Like [`Tasks::spawn`], for a loop that is safe to drop at any await. It is dropped when the tasks stop.
    pub fn spawn_loop(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        self.spawn(name, self.stopping.clone().run_until_cancelled_owned(task.boxed()).map(drop));
    }

    fn spawn_essential(&self, name: &'static str, task: BoxFuture<'static, ()>) {
        let tasks = self.clone();
        self.spawn_in_background(async move {
            if AssertUnwindSafe(task).catch_unwind().await.is_err() {
                tasks.fail(format!(
                    "background task {name} panicked: see the panic message earlier in the log"
                ));
            }
        });
    }

    /// Spawns a task that outlives the request that started it. A panic affects only that task.
    pub fn spawn_in_background(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.spawn_on(task.boxed(), &self.background());
    }

    fn spawn_on(&self, task: BoxFuture<'static, ()>, runtime: &Handle) {
        #[expect(clippy::let_underscore_future, reason = "the tracker waits for it")]
        let _ = self.tracker.spawn_on(task, runtime);
    }

    /// Runs `work` on the background runtime, off the caller's thread. Dropping the future aborts
    /// the work, and a panic propagates to the caller.
    pub async fn done_in_background<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> T {
        match AbortOnDropHandle::new(self.tracker.spawn_on(work, &self.background())).await {
            Ok(done) => done,
            Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            // The runtime is shutting down, so the caller is about to be dropped too.
            Err(_) => std::future::pending().await,
        }
    }

    fn background(&self) -> Handle {
        self.background.clone().unwrap_or_else(Handle::current)
    }

    /// Spawns a task for a single request on the current runtime. A panic affects only that task.
    pub fn spawn_contained(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.spawn_on(task.boxed(), &Handle::current());
    }

    /// Spawns a connection's task. A panic affects only that connection.
    pub(crate) fn spawn_connection(&self, connection: impl Future<Output = ()> + Send + 'static) {
        match &self.connections {
            Some(threads) => threads.spawn(&self.tracker, connection),
            None => self.spawn_in_background(connection),
        }
    }

    /// Signals shutdown after a fatal error. Only the first reason is retained.
    pub fn fail(&self, reason: String) {
        self.stop_for(Failure { reason, needs_restart: false });
    }

    /// Like [`Tasks::fail`], for an error that starting again repairs.
    pub fn fail_for_restart(&self, reason: String) {
        self.stop_for(Failure { reason, needs_restart: true });
    }

    fn stop_for(&self, failure: Failure) {
        tracing::error!("{}", failure.reason);
        // A later failure is a consequence of the first.
        let _ = self.failure.set(failure);
        self.stopping.cancel();
    }

    /// The fatal error, if [`Tasks::fail`] was called.
    pub fn failure(&self) -> Option<&str> {
        self.failure.get().map(|failure| failure.reason.as_str())
    }

    /// Whether the first fatal error came from [`Tasks::fail_for_restart`].
    pub fn needs_restart(&self) -> bool {
        self.failure.get().is_some_and(|failure| failure.needs_restart)
    }

    /// Signals shutdown to all tasks.
    pub fn stop(&self) {
        self.stopping.cancel();
    }

    /// Resolves once [`Tasks::stop`] or [`Tasks::fail`] was called.
    pub async fn stopped(&self) {
        self.stopping.cancelled().await;
    }

    /// Sleeps for `length`. Returns `false` as soon as the tasks are asked to stop.
    pub async fn pause(&self, length: Duration) -> bool {
        tokio::select! {
            () = tokio::time::sleep(length) => true,
            () = self.stopped() => false,
        }
    }

    /// A token that is cancelled when [`Tasks::stop`] or [`Tasks::fail`] is called.
    pub(crate) fn stopping(&self) -> CancellationToken {
        self.stopping.child_token()
    }

    /// Whether [`Tasks::stop`] or [`Tasks::fail`] was called.
    pub fn is_stopping(&self) -> bool {
        self.stopping.is_cancelled()
    }

    /// Waits for all tasks to finish. Returns `false` if `limit` expires first.
    pub async fn drain(&self, limit: Duration) -> bool {
        self.tracker.close();
        tokio::time::timeout(limit, self.tracker.wait()).await.is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_panic_in_a_task_stops_the_process_with_its_name() {
        let tasks = Tasks::new();
        tasks.spawn("careless", async { panic!("boom") });
        tasks.stopped().await;
        assert_eq!(
            tasks.failure(),
            Some("background task careless panicked: see the panic message earlier in the log")
        );
        assert!(tasks.drain(Duration::from_secs(5)).await);
    }

    #[tokio::test]
    async fn a_loop_is_dropped_when_the_tasks_stop() {
        let tasks = Tasks::new();
        tasks.spawn_loop("endless", std::future::pending());
        tokio::task::yield_now().await;
        tasks.stop();
        assert!(tasks.drain(Duration::from_secs(5)).await);
        assert_eq!(tasks.failure(), None);
    }

    #[test]
    fn only_the_first_failure_can_ask_for_a_restart() {
        let reverted = Tasks::new();
        reverted.fail_for_restart("first".to_owned());
        reverted.fail("second".to_owned());
        assert_eq!((reverted.failure(), reverted.needs_restart()), (Some("first"), true));

        let failed = Tasks::new();
        failed.fail("first".to_owned());
        failed.fail_for_restart("second".to_owned());
        assert_eq!((failed.failure(), failed.needs_restart()), (Some("first"), false));
    }

    #[tokio::test]
    async fn stopping_reaches_every_task_and_is_no_failure() {
        let tasks = Tasks::new();
        let inner = tasks.clone();
        tasks.spawn("patient", async move { inner.stopped().await });
        tasks.stop();
        assert!(tasks.drain(Duration::from_secs(5)).await);
        assert_eq!(tasks.failure(), None);
    }
}
