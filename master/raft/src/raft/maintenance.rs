//! Periodic work on the catalog file: flushes, snapshots, scrubs and format migration.

use std::{io, time::Duration};

use tokio::time::{Instant, sleep};

use super::{node::Raft, state_machine::flush};
use crate::catalog::is_corrupt;

const TICK: Duration = Duration::from_secs(1);
/// The pause before retrying a migration that failed, probably for lack of disk space.
const RETRY_PAUSE: Duration = Duration::from_secs(60);

/// Flushes the catalog and takes snapshots, to keep the unflushed rows and the log small. Runs
/// until the node stops.
pub(super) async fn flush_and_snapshot(raft: &Raft) {
    loop {
        sleep(TICK).await;
        if raft.catalog.is_due() {
            // Flush here instead of in the snapshot, which a catalog transfer may postpone.
            if let Err(error) = flush(&raft.catalog, &raft.storage).await {
                report(raft, "flush", &error);
            }
            raft.retention.request_snapshot();
        }
        if raft.retention.is_snapshot_due() && raft.core.trigger().snapshot().await.is_err() {
            return;
        }
    }
}

/// Scrubs the catalog at start and then every `interval`, unless that is zero. Also migrates its
/// file format once the feature level allows.
pub(super) async fn scrub_and_migrate(raft: &Raft, interval: Duration) {
    let mut next_scrub = Some(Instant::now());
    loop {
        if next_scrub.is_some_and(|due| Instant::now() >= due) {
            if let Err(error) = raft.scrub_catalog().await {
                report(raft, "scrub", &error);
            }
            next_scrub = Instant::now().checked_add(interval).filter(|_| !interval.is_zero());
        }
        if raft.catalog.needs_migration() {
            let stop = raft.stopping.clone();
            match raft.catalog.blocking(move |catalog| catalog.migrate(&stop)).await {
                Ok(()) => tracing::info!("migrated the catalog file to the checksummed format"),
                Err(error) => {
                    report(raft, "migration", &error);
                    sleep(RETRY_PAUSE).await;
                }
            }
        }
        sleep(TICK).await;
    }
}

impl Raft {
    /// Scrubs the catalog file, and shrinks it if needed. Corruption is not returned as an error,
    /// because the catalog records it itself.
    pub(super) async fn scrub_catalog(&self) -> io::Result<()> {
        let stop = self.stopping.clone();
        match self.catalog.blocking(move |catalog| catalog.scrub_and_shrink(&stop)).await {
            Ok(()) => _ = self.counters.scrubs.inc(),
            Err(error) if is_corrupt(&error) => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

fn report(raft: &Raft, task: &str, error: &io::Error) {
    raft.counters.maintenance_failures.inc();
    tracing::warn!("catalog {task} failed: {error}");
}
