//! Early warnings about a server's clock and disks. Heartbeats carry them, and the masters show
//! them.

use dulse_shared::{
    plural::counted,
    wire::{FindingCode, Warning},
};

use crate::store::{Store, WornDisks};

/// The clock difference from a master above which the server warns. It is well below the one minute
/// at which the deletion of expired data stops.
const MAX_APART_SECS: f64 = 10.0;
/// The number of free inodes below which the server warns. A new volume needs three.
const FEW_FILES: u64 = 1_000;

pub(crate) fn warnings(store: &Store) -> Vec<Warning> {
    let mut warnings = Vec::new();
    let mut warn = |code: FindingCode, sentence: String| warnings.push(code.warning(sentence));
    let clocks = store.shared().clock_trust.differences();
    if let Some((master, ahead)) = clocks.iter().find(|(_, ahead)| ahead.abs() > MAX_APART_SECS) {
        let sentence = format!(
            "the clock differs by {:.0} s from that of master {master}, which can keep expired \
             data from being deleted: synchronize both with NTP",
            ahead.abs()
        );
        warn(FindingCode::ClocksApart, sentence);
    }
    for dir in store.data_dirs().iter().filter(|dir| dir.failure().is_none()) {
        if let Some(stall) = dir.liveness().progress().describe(dir.path()) {
            warn(FindingCode::DiskStalled, stall);
        }
        let path = dir.path().display();
        let left = dir.free_files();
        if left < FEW_FILES {
            warn(
                FindingCode::FewInodes,
                format!(
                    "the file system of {path} has only {left} free inodes, so new volumes may \
                     fail: delete unrelated files from it"
                ),
            );
        }
    }
    // These come last, because masters show only the first few warnings.
    warnings.extend(worn_disks(store));
    warnings
}

fn worn_disks(store: &Store) -> impl Iterator<Item = Warning> {
    store.data_dirs().iter().filter(|dir| dir.failure().is_none()).filter_map(|dir| {
        let sectors = counted(WornDisks::of(store).sectors_of(dir)?, "bad sector");
        let path = dir.path().display();
        let sentence =
            format!("the disk of {path} has had at least {sectors}, and may fail: replace it");
        Some(FindingCode::DiskWorn.warning(sentence))
    })
}
