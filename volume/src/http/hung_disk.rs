//! Handles writes to a replica whose disk hangs.
//!
//! A replicated volume continues without that replica, so its writes fail here. An upload to an
//! unreplicated volume waits.

use std::{sync::Arc, time::Duration};

use axum::http::{Method, request::Parts};
use dulse_shared::wire::{Code, Problem};

use super::{forward::fid_of, state::PublicPort};
use crate::engine::volume::Volume;

/// How often a pending write checks whether its disk hangs. Most requests end before the first
/// check.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long an upload waits for a hung disk to resume. It equals the wait for upload memory.
const WAIT_LIMIT: Duration = Duration::from_secs(60);

/// Returns once a write may begin, or fails if its disk hangs. An upload waits before its body is
/// read, so that it takes no memory from uploads to other disks.
pub(super) async fn admit(state: &PublicPort, request: &Parts) -> Result<(), Problem> {
    let mut waited = Duration::ZERO;
    while let Some(volume) = hung_replica(state, request) {
        if volume.config().is_shared() || request.method == Method::DELETE || waited >= WAIT_LIMIT {
            return Err(Problem::new(Code::VolumeUnavailable, describe(state, &volume)));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        waited += POLL_INTERVAL;
    }
    Ok(())
}

/// Resolves with an error if the disk of a replicated volume hangs during a write. The write may
/// still take effect when the disk resumes.
pub(super) async fn interruption(state: &PublicPort, request: &Parts) -> Problem {
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        if let Some(volume) = hung_replica(state, request).filter(|it| it.config().is_shared()) {
            let message = format!("the outcome is unknown, because {}", describe(state, &volume));
            return Problem::new(Code::WriteUnknown, message);
        }
    }
}

fn hung_replica(state: &PublicPort, request: &Parts) -> Option<Arc<Volume>> {
    let store = &state.settings.store;
    store.data_dirs().iter().find(|dir| dir.liveness().hangs())?;
    store.volume(fid_of(request)?.volume).filter(|volume| volume.dir().liveness().hangs())
}

fn describe(state: &PublicPort, volume: &Volume) -> String {
    format!(
        "the disk of volume {} on {} does not respond: look the volume up again, or request a new \
         fid",
        volume.id(),
        state.settings.url
    )
}
