//! Keeps writes and deletes from waiting for a disk that hangs.

use std::time::Duration;

use axum::http::request::Parts;
use dulse_shared::wire::{Code, Problem};

use super::{forward::fid_of, state::PublicPort};

/// Most requests end before the first check.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Fails if this server's replica of the request's volume is on such a disk.
pub(super) fn check(state: &PublicPort, request: &Parts) -> Result<(), Problem> {
    let store = &state.settings.store;
    if store.data_dirs().iter().any(|dir| dir.liveness().hangs())
        && let Some(volume) = fid_of(request).and_then(|fid| store.volume(fid.volume))
        && volume.dir().liveness().hangs()
    {
        let message = format!(
            "the disk of volume {} on {} does not respond: look the volume up again, or request a \
             new fid",
            volume.id(),
            state.settings.url
        );
        return Err(Problem::new(Code::VolumeUnavailable, message));
    }
    Ok(())
}

/// Resolves once [`check`] fails. A write in progress may still take effect when the disk resumes.
pub(super) async fn interruption(state: &PublicPort, request: &Parts) -> Problem {
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        if let Err(Problem { message, .. }) = check(state, request) {
            let message = format!("the outcome is unknown, because {message}");
            return Problem::new(Code::WriteUnknown, message);
        }
    }
}
