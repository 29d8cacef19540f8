//! Empties the trash in the background. Trash that occupies the reserve goes within a second, and
//! expired trash once a minute.
//!
//! Writes and jobs also purge on demand, in `disk::space`.

use std::time::Duration;

use dulse_shared::net::tasks::Tasks;
use tokio::task::spawn_blocking;

use crate::store::{Store, disposal};

const PAUSE: Duration = Duration::from_secs(1);
const PAUSES_PER_EXPIRY: u64 = 60;

/// Empties the trash until the process stops.
pub async fn run(store: Store, tasks: Tasks) {
    for turn in 1_u64.. {
        if !tasks.pause(store.shared().clock.until_tick(PAUSE)).await {
            return;
        }
        let is_expiry_due = turn.is_multiple_of(PAUSES_PER_EXPIRY);
        let is_in_the_way = store.data_dirs().iter().any(|dir| dir.space().has_trash_in_reserve());
        if !is_expiry_due && !is_in_the_way {
            continue;
        }
        let store = store.clone();
        let purge = move || {
            store.purge_trash();
            disposal::refresh_set_aside(&store);
        };
        if let Err(error) = spawn_blocking(purge).await {
            tracing::error!("cannot empty the trash: {error}");
        }
    }
}
