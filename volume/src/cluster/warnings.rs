//! Early warnings about a server's clock and disks. Heartbeats carry them, and the masters show
//! them.

use std::time::Duration;

use dulse_protocol::disk_progress::describe_stall;
use dulse_shared::wire::{FindingCode, Warning};

use crate::store::Store;

/// Well below the minute of skew at which the deletion of expired data stops.
const MAX_APART_SECS: f64 = 10.0;
/// Every write waits for a sync.
const SLOW_SYNC: Duration = Duration::from_secs(1);
/// A new volume has three files.
const FEW_FILES: u64 = 1_000;

pub(crate) fn warnings(store: &Store) -> Vec<Warning> {
    let mut warnings = Vec::new();
    let mut warn = |code: FindingCode, sentence: String| warnings.push(code.warning(sentence));
    let clocks = store.shared().clock_trust.differences();
    if let Some((master, ahead)) = clocks.iter().find(|(_, ahead)| ahead.abs() > MAX_APART_SECS) {
        let sentence = format!(
            "the clock differs by {:.0} s from that of master {master}: synchronize both with NTP",
            ahead.abs()
        );
        warn(FindingCode::ClocksApart, sentence);
    }
    for dir in store.data_dirs().iter().filter(|dir| dir.failure().is_none()) {
        let (path, took, left) = (dir.path().display(), dir.mean_sync(), dir.free_files());
        if dir.liveness().is_stalled() {
            warn(FindingCode::DiskStalled, describe_stall(dir.path()));
        } else if took > SLOW_SYNC {
            let ms = took.as_millis();
            warn(
                FindingCode::SlowSyncs,
                format!("sync latency in {path} is {ms} ms: the disk is overloaded or failing"),
            );
        }
        if left < FEW_FILES {
            warn(
                FindingCode::FewInodes,
                format!(
                    "the file system of {path} has only {left} free inodes: delete unrelated \
                     files from it"
                ),
            );
        }
    }
    warnings
}
