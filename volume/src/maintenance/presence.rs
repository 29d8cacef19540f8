//! The background loop that restores displaced files: those that were removed or replaced while
//! open. It is separate from scrubs and vacuums, because a displaced file is lost if the process
//! dies, and so must wait for no other job.

use std::time::Duration;

use dulse_shared::{clock::Clock, net::tasks::Tasks};
use tokio::task::spawn_blocking;

const PAUSE: Duration = Duration::from_millis(500);

/// Periodically calls `work` on the blocking pool if `is_due` returns true, until the process
/// stops.
pub(crate) async fn repeat<T: Clone + Send + 'static>(
    tasks: Tasks,
    store: T,
    is_due: fn(&T) -> bool,
    work: fn(&T),
) {
    while tasks.pause(Clock::System.until_tick(PAUSE)).await {
        if !is_due(&store) {
            continue;
        }
        let store = store.clone();
        if let Err(error) = spawn_blocking(move || work(&store)).await {
            tracing::error!("cannot look after removed or replaced files: {error}");
        }
    }
}
