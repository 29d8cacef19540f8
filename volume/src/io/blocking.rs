//! Keeps blocking calls off the threads of the async runtime.

use std::io;

/// Runs what may wait for a disk off the runtime's threads.
pub(crate) async fn on_blocking_pool<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(io::Error::other)?
}
