//! How an assignment's wait for new volumes ends.

use std::time::Duration;

use dulse_shared::wire::{Code, Problem};
use tokio::sync::watch;

use crate::control::growth::GrowthProgress;

/// The longest wait for a writable volume. It is below the 30 seconds that a gateway waits for a
/// response.
pub(super) const WAIT_LIMIT: Duration = Duration::from_secs(25);
/// How long an assignment waits for a new volume before it accepts one on a stalled disk.
pub(super) const GROWTH_PATIENCE: Duration = Duration::from_secs(10);

/// Waits for a layout's growth to end, and returns whether it created volumes. The growth task
/// vanishes without a result only when the process stops.
pub(super) async fn end_of(
    progress: &mut watch::Receiver<GrowthProgress>,
) -> Result<bool, Problem> {
    let is_over = |progress: &GrowthProgress| *progress != GrowthProgress::Running;
    match progress.wait_for(is_over).await.as_deref() {
        Ok(GrowthProgress::Ended(result)) => result.clone().map(|()| true),
        Ok(GrowthProgress::Obsolete) => Ok(false),
        Ok(GrowthProgress::Running) | Err(_) => {
            let message = "cannot assign a fid: the master is shutting down; use another master, \
                           or try again";
            Err(Problem::new(Code::NotReady, message))
        }
    }
}

pub(super) fn growth_timed_out() -> Problem {
    let message = format!(
        "no writable volumes: volume creation timed out after {WAIT_LIMIT:?}; try again, and \
         check the volume server logs if this persists"
    );
    Problem::new(Code::NoWritableVolume, message)
}

pub(super) fn all_refuse() -> Problem {
    let message = "no writable volumes: all eligible volumes reject writes; run `dulse status` \
                   for the cause";
    Problem::new(Code::NoWritableVolume, message)
}
