//! Periodic work on the log and the catalog file: flushes, snapshots, purges, format migration and
//! stored checksums.

use std::{io, time::Duration};

use tokio::time::sleep;

use super::{
    retention::{SINGLE_MASTER_LOG_BYTES, kept_log_bytes, min_kept_entries},
    state_machine::flush,
};
use crate::{catalog::Catalog, config::RaftOptions, raft::node::Raft};

const TICK: Duration = Duration::from_secs(1);
/// The pause before retrying an update of the files that failed, probably for lack of disk space.
const RETRY_PAUSE: Duration = Duration::from_secs(60);

/// Flushes the catalog and takes snapshots, to keep the unflushed rows and the log small. Runs
/// until the node stops.
pub(in crate::raft) async fn flush_and_snapshot(raft: &Raft) {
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

/// Purges the log after each snapshot, down to what a returning master should find. Runs until the
/// node stops.
pub(in crate::raft) async fn purge_log(raft: &Raft, options: &RaftOptions) {
    let mut snapshots = raft.retention.snapshots();
    snapshots.mark_changed();
    while snapshots.changed().await.is_ok() {
        let index = *snapshots.borrow_and_update();
        // The core purges only what it knows to be in a snapshot.
        raft.status.wait_until(|status| status.log_bounds().snapshot >= index).await;
        let first_kept = (index + 1).saturating_sub(min_kept_entries(options));
        let last = if raft.status.membership().nodes().count() == 1 {
            let by_size = raft.log.last_to_purge(SINGLE_MASTER_LOG_BYTES, index + 1);
            by_size.max(raft.log.last_to_purge(0, first_kept))
        } else {
            let catalog_bytes = raft.catalog.blocking(|catalog| Ok(catalog.file_bytes())).await;
            raft.log.last_to_purge(kept_log_bytes(catalog_bytes.unwrap_or(0)), first_kept)
        };
        if let Some(last) = last
            && raft.core.trigger().purge_log(last).await.is_err()
        {
            return;
        }
    }
}

/// Migrates the catalog's file format and stores its page checksums, once the feature level allows.
/// Runs until the node stops.
pub(in crate::raft) async fn update_files(raft: &Raft) {
    loop {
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
        if raft.catalog.needs_checksums_stored()
            && let Err(error) = raft.catalog.blocking(Catalog::store_checksums).await
        {
            report(raft, "checksum update", &error);
            sleep(RETRY_PAUSE).await;
        }
        sleep(TICK).await;
    }
}

pub(in crate::raft) fn report(raft: &Raft, task: &str, error: &io::Error) {
    raft.counters.maintenance_failures.inc();
    tracing::warn!("catalog {task} failed: {error}");
}
