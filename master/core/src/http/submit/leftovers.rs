//! Deletes the needles that an upload has written in vain: those of its failed attempts, and all if it
//! fails.

use std::{collections::HashSet, time::Duration};

use dulse_shared::{backoff::Backoff, id::Fid, wire::Code};
use parking_lot::Mutex;

use crate::http::{fid_writes, state::HttpState};

/// About ten minutes, in which a volume whose server has died takes deletes again.
const BACKOFF: Backoff = Backoff::exponential(15, Duration::from_secs(1), Duration::from_secs(60));
/// The wait for a write that was in flight when its upload ended. A delete that overtook it would
/// find nothing.
const SETTLING: Duration = Duration::from_secs(5);

/// The fids that an upload may have written, in that order. Those that remain when this is dropped
/// are deleted, in a task that outlives the request.
pub(super) struct Leftovers<'a> {
    state: &'a HttpState,
    fids: Mutex<Vec<Fid>>,
}

impl<'a> Leftovers<'a> {
    pub(super) fn new(state: &'a HttpState) -> Self {
        Self { state, fids: Mutex::default() }
    }

    pub(super) fn note(&self, fid: Fid) {
        self.fids.lock().push(fid);
    }

    /// Forgets the fid of an attempt that is the client's file, or has certainly stored nothing.
    pub(super) fn forget(&self, fid: Fid) {
        self.fids.lock().retain(|noted| *noted != fid);
    }

    /// Keeps the needles of the stored file.
    pub(super) fn keep(self, stored: impl Iterator<Item = Fid>) {
        let stored: HashSet<Fid> = stored.collect();
        self.fids.lock().retain(|fid| !stored.contains(fid));
    }
}

impl Drop for Leftovers<'_> {
    fn drop(&mut self) {
        let fids = std::mem::take(self.fids.get_mut());
        if !fids.is_empty() {
            self.state.tasks.spawn_contained(delete_all(self.state.clone(), fids));
        }
    }
}

async fn delete_all(state: HttpState, mut fids: Vec<Fid>) {
    // A manifest goes before its chunks.
    fids.reverse();
    // A stopping master makes one attempt, at once.
    state.tasks.pause(SETTLING).await;
    let mut backoff = BACKOFF;
    loop {
        let mut failure = None;
        for fid in std::mem::take(&mut fids) {
            // An abandoned manifest lists the chunks of the file that was stored after it.
            match fid_writes::delete_needle(&state, fid).await {
                // After a wrong cookie, the needle is a stranger's.
                Err(problem)
                    if !matches!(problem.code, Code::VolumeNotFound | Code::CookieMismatch) =>
                {
                    fids.push(fid);
                    failure = Some(problem);
                }
                _ => {}
            }
        }
        let Some(problem) = failure else { return };
        let tries_again = tokio::select! {
            biased;
            () = state.tasks.stopped() => false,
            has_paused = backoff.pause() => has_paused,
        };
        if !tries_again {
            let count = fids.len();
            return tracing::warn!("{count} unused needles of an upload remain: {problem}");
        }
    }
}
