//! A run's hold on S3's garbage collection.
//!
//! Its number is stored first, so that the next run can end the hold of one that was killed.

use std::{fs, path::Path, sync::Arc, time::Duration};

use dulse_catalog::{Catalog, Problem};
use dulse_process::{Exit, failed};
use dulse_s3::backup::GcHold;
use futures_util::future::try_join;
use tokio::{sync::oneshot, time::timeout};

/// In the staging directory. It is not synced: a hold whose number is lost lapses by itself.
const HOLDER: &str = "hold";

pub(crate) async fn release_abandoned(catalog: &dyn Catalog, staging: &Path) -> Result<(), Exit> {
    match fs::read_to_string(staging.join(HOLDER)).ok().and_then(|text| text.parse().ok()) {
        Some(holder) => GcHold::abandon(catalog, holder).await.map_err(failed),
        None => Ok(()),
    }
}

/// Succeeds only if the hold was in force throughout the work.
pub(crate) async fn while_held<T>(
    catalog: Arc<dyn Catalog>,
    staging: &Path,
    work: impl Future<Output = Result<T, Exit>>,
) -> Result<T, Exit> {
    let (holder, path) = (rand::random::<u64>(), staging.join(HOLDER));
    fs::write(&path, holder.to_string())
        .map_err(|error| Exit::Failed(format!("cannot write {}: {error}", path.display())))?;
    let hold = GcHold::acquire_as(catalog, holder).await.map_err(failed)?;
    let renewed = with_renewals(work, GcHold::RENEW_INTERVAL, async || hold.renew().await);
    let done = renewed.await.map_err(lost_hold)?;
    let released = hold.release().await.map_err(lost_hold);
    done.and_then(|done| released.map(|()| done))
}

/// The work goes on during a renewal, which may wait for one of its catalog calls. A renewal is never cancelled: its
/// outcome would be unknown.
async fn with_renewals<T>(
    work: impl Future<Output = T>,
    interval: Duration,
    renew: impl AsyncFn() -> Result<(), Problem>,
) -> Result<T, Problem> {
    let (is_running, mut finished) = oneshot::channel::<()>();
    let work = async {
        let done = work.await;
        drop(is_running);
        Ok(done)
    };
    let renewals = async {
        while timeout(interval, &mut finished).await.is_err() {
            renew().await?;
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
    use tokio::sync::{Mutex, Notify};

    use super::*;

    #[tokio::test]
    async fn a_renewal_may_wait_for_a_call_of_the_work() {
        let (shared_call, is_renewing) = (Mutex::new(()), Notify::new());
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
        let renewed = with_renewals(work, Duration::from_millis(1), renew);
        assert_eq!(timeout(Duration::from_secs(10), renewed).await, Ok(Ok("done")));
    }
}
