//! Keeps blocking calls off the threads of the async runtime.

use std::io;

/// Runs `work`, which may block on a disk, on the blocking pool.
pub(crate) async fn on_blocking_pool<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(io::Error::other)?
}
