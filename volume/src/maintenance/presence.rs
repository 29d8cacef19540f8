//! Repeats the work on displaced files in the background, apart from scrubs and vacuums: a
//! displaced file is lost if the process dies, so it waits for no other job.

use std::{sync::Arc, time::Duration};

use dulse_shared::{clock::Clock, net::tasks::Tasks};
use tokio::task::spawn_blocking;

const PAUSE: Duration = Duration::from_millis(500);

/// Calls `work` on the blocking pool until the process stops.
pub(crate) async fn repeat(tasks: Tasks, work: impl Fn() + Send + Sync + 'static) {
    let work = Arc::new(work);
    while tasks.pause(Clock::System.until_tick(PAUSE)).await {
        let work = work.clone();
        if let Err(error) = spawn_blocking(move || work()).await {
            tracing::error!("cannot look after removed or replaced files: {error}");
        }
    }
}
