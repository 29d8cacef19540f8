//! The hold, a lease with which a backup run pauses S3 garbage collection.
//!
//! The hold's id is stored before it is acquired, so that the next run can release the hold of a
//! run that was killed. The hold is renewed only while the run makes progress, so it expires if the
//! destination hangs. The work is not cancelled then, because a write that still hangs could land
//! in a file that the next run has truncated.

use std::{fs, path::Path, sync::Arc, time::Duration};

use dulse_catalog::{Catalog, Problem};
use dulse_s3::backup::GcHold;
use dulse_shared::{
    eprintln,
    process::{Exit, failed},
};
use futures_util::future::try_join;
use tokio::{sync::oneshot, time::timeout};

use crate::directory::progress;

/// The name of the file in the staging directory that stores the hold's id. It is not synced,
/// because a hold whose id is lost expires by itself.
const HOLDER: &str = "hold";
/// How long the hold is still renewed after the last progress. One sync can take minutes on a slow
/// disk.
const STALL_LIMIT: Duration = Duration::from_secs(10 * 60);
const MAX_IDLE_RENEWALS: u64 = STALL_LIMIT.as_secs() / GcHold::RENEW_INTERVAL.as_secs();

pub(crate) async fn release_abandoned(catalog: &dyn Catalog, staging: &Path) -> Result<(), Exit> {
    match fs::read_to_string(staging.join(HOLDER)).ok().and_then(|text| text.parse().ok()) {
        Some(holder) => GcHold::abandon(catalog, holder).await.map_err(failed),
        None => Ok(()),
    }
}

/// Runs `work` with S3 garbage collection paused. Succeeds only if the hold was in force throughout
/// the work.
pub(crate) async fn while_held<T>(
    catalog: Arc<dyn Catalog>,
    staging: &Path,
    work: impl Future<Output = Result<T, Exit>>,
) -> Result<T, Exit> {
    let holder = rand::random::<u64>();
    let path = staging.join(HOLDER);
    fs::write(&path, holder.to_string())
        .map_err(|error| Exit::Failed(format!("cannot write {}: {error}", path.display())))?;
    let hold = GcHold::acquire_as(catalog, holder).await.map_err(failed)?;
    let renew = async || hold.renew().await;
    let renewed = with_renewals(work, GcHold::RENEW_INTERVAL, progress::count, renew);
    let done = renewed.await.map_err(lost_hold)?;
    let released = hold.release().await.map_err(lost_hold);
    done.and_then(|done| released.map(|()| done))
}

/// Runs `work`, and calls `renew` at each interval while it makes progress. The work continues
/// during a renewal, which may be waiting for one of the work's catalog calls. A renewal is never
/// cancelled, because its outcome would be unknown.
async fn with_renewals<T>(
    work: impl Future<Output = T>,
    interval: Duration,
    count_progress: impl Fn() -> u64,
    renew: impl AsyncFn() -> Result<(), Problem>,
) -> Result<T, Problem> {
    let (is_running, mut finished) = oneshot::channel::<()>();
    let work = async {
        let done = work.await;
        drop(is_running);
        Ok(done)
    };
    let renewals = async {
        let mut last_count = count_progress();
        let mut idle_intervals = 0;
        while timeout(interval, &mut finished).await.is_err() {
            let count = count_progress();
            idle_intervals = if count == last_count { idle_intervals + 1 } else { 0 };
            last_count = count;
            if idle_intervals <= MAX_IDLE_RENEWALS {
                renew().await?;
            } else if idle_intervals == MAX_IDLE_RENEWALS + 1 {
                eprintln!(
                    "the backup has made no progress for {} minutes, so it stops renewing its hold on \
                     S3 garbage collection: check its disk",
                    STALL_LIMIT.as_secs() / 60
                );
            }
        }
        Ok(())
    };
    try_join(work, renewals).await.map(|(done, ())| done)
}

fn lost_hold(problem: Problem) -> Exit {
    Exit::Failed(format!(
        "the backup was not completed because it lost its hold (the lease that pauses S3 garbage \
         collection): {problem}"
    ))
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use tokio::sync::{Mutex, Notify};

    use super::*;

    #[tokio::test]
    async fn renewals_outlast_a_slow_sync_but_not_a_stall_and_resume_with_progress() {
        let stalled_intervals = MAX_IDLE_RENEWALS + 10;
        let intervals = Cell::new(0);
        let renewed_at = Mutex::new(Vec::new());
        let has_resumed = Notify::new();
        // The first call precedes the first interval.
        let count_progress =
            || u64::from(intervals.replace(intervals.get() + 1) > stalled_intervals);
        let renew = async || {
            let interval = intervals.get() - 1;
            renewed_at.lock().await.push(interval);
            if interval > stalled_intervals {
                has_resumed.notify_one();
            }
            Ok(())
        };
        let renewed =
            with_renewals(has_resumed.notified(), Duration::from_millis(1), count_progress, renew);
        assert_eq!(timeout(Duration::from_secs(60), renewed).await, Ok(Ok(())));
        let expected = Vec::from_iter((1..=MAX_IDLE_RENEWALS).chain([stalled_intervals + 1]));
        assert_eq!(renewed_at.lock().await[..expected.len()], expected);
    }

    #[tokio::test]
    async fn a_renewal_may_wait_for_a_call_of_the_work() {
        let shared_call = Mutex::new(());
        let is_renewing = Notify::new();
        let work = async {
            let _call = shared_call.lock().await;
            is_renewing.notified().await;
            "done"
        };
        let renew = async || {
            is_renewing.notify_one();
            drop(shared_call.lock().await);
            Ok(())
        };
        let renewed = with_renewals(work, Duration::from_millis(1), || 0, renew);
        assert_eq!(timeout(Duration::from_secs(10), renewed).await, Ok(Ok("done")));
    }
}
