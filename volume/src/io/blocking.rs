//! Keeps blocking calls off the threads of the async runtime.

use std::{any::Any, io};

use tokio::task::spawn_blocking;

/// A type-erased blocking job, so that the runtime's task code is compiled once and not for every
/// caller.
type Work = Box<dyn FnOnce() -> io::Result<Box<dyn Any + Send>> + Send>;

/// Runs `work`, which may block on a disk, on the blocking pool.
pub(crate) async fn on_blocking_pool<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let work: Work = Box::new(|| Ok(Box::new(work()?)));
    let output = spawn_blocking(work).await.map_err(io::Error::other)??;
    output.downcast().map(|output| *output).map_err(|_| io::ErrorKind::InvalidData.into())
}
