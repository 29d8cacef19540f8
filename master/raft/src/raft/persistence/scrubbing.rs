//! Decides when the catalog is scrubbed, and how fast.

use std::{io, time::Duration};

use tokio::{
    task::spawn_blocking,
    time::{Instant, sleep},
};

use super::maintenance::report;
use crate::{
    catalog::{Scrub, ScrubStep, is_corrupt},
    config::RaftOptions,
    raft::node::Raft,
};

const LEADER_POLL: Duration = Duration::from_millis(250);
/// The pause after each step of a scrub, as a multiple of the step's time. The scrub so
/// takes a tenth of the disk's time, and yields when the disk or the CPU is busy.
const PAUSE_PER_STEP: u32 = 9;
/// The longest pause, because a step may have waited for a flush.
const MAX_PAUSE: Duration = Duration::from_secs(1);
/// The size of catalog for which the default interval is enough. A larger one gets a multiple.
const BYTES_PER_INTERVAL: u64 = 512 << 20;
const MAX_SCALED_INTERVAL: Duration = Duration::from_hours(7 * 24);

/// Scrubs the catalog once the cluster serves, and then after each interval, unless that is zero.
pub(in crate::raft) async fn run(raft: &Raft, options: &RaftOptions) {
    while raft.status.leader().is_none() {
        sleep(LEADER_POLL).await;
    }
    loop {
        match scrub_and_shrink(raft).await {
            Ok(()) => _ = raft.counters.scrubs.inc(),
            // The catalog records its corruption itself.
            Err(error) if is_corrupt(&error) => {}
            Err(error) => report(raft, "scrub", &error),
        }
        if options.scrub_interval.is_zero() {
            return;
        }
        let catalog_bytes = raft.catalog.blocking(|catalog| Ok(catalog.file_bytes())).await;
        sleep(interval(options, catalog_bytes.unwrap_or(0))).await;
    }
}

fn interval(options: &RaftOptions, catalog_bytes: u64) -> Duration {
    if !options.is_scrub_interval_implicit {
        return options.scrub_interval;
    }
    let factor = u32::try_from(catalog_bytes / BYTES_PER_INTERVAL).unwrap_or(u32::MAX);
    options.scrub_interval.saturating_mul(factor.max(1)).min(MAX_SCALED_INTERVAL)
}

async fn scrub_and_shrink(raft: &Raft) -> io::Result<()> {
    let mut scrub = Scrub::new(raft.catalog.clone());
    let row_bytes = loop {
        let began = Instant::now();
        match spawn_blocking(move || scrub.step()).await?? {
            ScrubStep::More(rest) => scrub = rest,
            ScrubStep::Done { row_bytes } => break row_bytes,
        }
        sleep((began.elapsed() * PAUSE_PER_STEP).min(MAX_PAUSE)).await;
    };
    let stop = raft.stopping.clone();
    raft.catalog.blocking(move |catalog| catalog.shrink(row_bytes, &stop)).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_default_interval_grows_with_the_catalog() {
        let hours = |is_scrub_interval_implicit| {
            let options = RaftOptions { is_scrub_interval_implicit, ..RaftOptions::default() };
            [0, 1 << 30, 1 << 40].map(|bytes| interval(&options, bytes).as_secs() / 3_600)
        };
        assert_eq!(hours(true), [1, 2, 168]);
        assert_eq!(hours(false), [1, 1, 1]);
    }
}
