//! Finds the connection of a port that has been idle the longest, so that a new client can have its
//! place.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// How long a connection must have been idle to be closed. A request may be on its way before that.
const MIN_IDLE: Duration = Duration::from_secs(1);

/// Whether one connection waits for a request.
#[derive(Default)]
pub(super) struct Activity {
    /// `None` while it serves a request.
    idle_since: Mutex<Option<Instant>>,
    /// Closes the connection, once it has finished its request.
    pub(super) closing: CancellationToken,
}

impl Activity {
    pub(super) fn note_idle(&self, now: Instant) {
        *self.idle_since.lock() = Some(now);
    }

    pub(super) fn note_request(&self) {
        *self.idle_since.lock() = None;
    }
}

/// The connections of one port.
#[derive(Default)]
pub(super) struct Connections(Vec<Weak<Activity>>);

impl Connections {
    pub(super) fn add(&mut self, closing: CancellationToken) -> Arc<Activity> {
        if self.0.len() == self.0.capacity() {
            self.0.retain(|activity| activity.strong_count() > 0);
            self.0.reserve(self.0.len());
        }
        let activity = Arc::new(Activity { idle_since: Some(Instant::now()).into(), closing });
        self.0.push(Arc::downgrade(&activity));
        activity
    }

    pub(super) fn close_longest_idle(&mut self) {
        let idle = self.0.iter().enumerate().filter_map(|(index, activity)| {
            let since = (*activity.upgrade()?.idle_since.lock())?;
            Some((since, index))
        });
        if let Some((_, index)) = idle.min().filter(|(since, _)| since.elapsed() >= MIN_IDLE)
            && let Some(activity) = self.0.swap_remove(index).upgrade()
        {
            activity.closing.cancel();
        }
    }
}
