//! What becomes of a write to a replica whose disk hangs.
//!
//! A replicated volume goes on without that replica, so its writes fail here. An upload to an only replica waits.

use std::{sync::Arc, time::Duration};

use axum::http::{Method, request::Parts};
use dulse_shared::wire::{Code, Problem};

use super::{forward::fid_of, state::PublicPort};
use crate::engine::volume::Volume;

/// Most requests end before the first check.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long an upload waits to begin, as it does for memory.
const WAIT_LIMIT: Duration = Duration::from_secs(60);

/// Returns once a write may begin. An upload waits before its body is read, so it takes no memory from other disks.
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

/// Resolves once a write to a replicated volume is given up. It may still take effect when the disk resumes.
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
