//! A run's hold on S3's garbage collection.
//!
//! Its number is stored first, so that the next run can end the hold of one that was killed.

use std::{fs, path::Path, sync::Arc};

use dulse_catalog::{Catalog, Problem};
use dulse_process::{Exit, failed};
use dulse_s3::backup::GcHold;
use tokio::time::sleep;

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
    let mut work = std::pin::pin!(work);
    // A renewal is never cancelled: its outcome would be unknown.
    let done = loop {
        tokio::select! {
            done = &mut work => break done,
            () = sleep(GcHold::RENEW_INTERVAL) => hold.renew().await.map_err(lost_hold)?,
        }
    };
    let released = hold.release().await.map_err(lost_hold);
    done.and_then(|done| released.map(|()| done))
}

fn lost_hold(problem: Problem) -> Exit {
    Exit::Failed(format!(
        "the backup was not completed because it lost its hold (the lease that pauses S3 garbage \
         collection): {problem}"
    ))
}
