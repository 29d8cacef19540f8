//! Reports the progress of long work at intervals. Work that ends quickly reports nothing.

use std::time::Duration;

use dulse_shared::eprintln;

const INTERVAL: Duration = Duration::from_secs(5);

/// Runs `work`, and prints `describe()` at intervals until it ends.
pub async fn with_progress<T>(work: impl Future<Output = T>, describe: impl Fn() -> String) -> T {
    every_interval(work, || eprintln!("{}", describe())).await
}

/// Runs `work`, and calls `report` at intervals until it ends.
pub(crate) async fn every_interval<T>(work: impl Future<Output = T>, report: impl Fn()) -> T {
    let mut work = std::pin::pin!(work);
    loop {
        match tokio::time::timeout(INTERVAL, &mut work).await {
            Ok(result) => return result,
            Err(_) => report(),
        }
    }
}
