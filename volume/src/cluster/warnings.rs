//! Early warnings about a server's clock and disks. Heartbeats carry them, and the masters show
//! them.

use std::collections::BTreeSet;

use dulse_shared::{
    id::VolumeId,
    plural::counted,
    wire::{FindingCode, Warning},
};

use crate::{
    disk::VacuumYield,
    store::{ReportTable, Store, WornDisks},
};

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
        if dir.space().has_unknown_size() {
            let sentence = format!(
                "the file system of {path} reports a size of 0, so it serves reads but takes no \
                 uploads: move the directory to a file system that reports its free space"
            );
            warn(FindingCode::SizeUnknown, sentence);
        }
        if dir.space().refuses_writes() {
            let sentence = format!(
                "the file system of {path} refuses writes although it reports free space, so it gets no \
                 uploads: raise its quota, which vacuums need too"
            );
            warn(FindingCode::QuotaReached, sentence);
        }
        if dir.space().vacuum_yield() == VacuumYield::Retained {
            let sentence = format!(
                "the last vacuum freed no space in {path}, so automatic vacuums pause there while space \
                 is short: remove the snapshots of its file system, or other programs' files"
            );
            warn(FindingCode::SpaceRetained, sentence);
        }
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
    warnings.extend(waiting_expiry(store));
    warnings.extend(worn_disks(store));
    warnings.extend(undelete_lapses(store));
    warnings.extend(wrong_cookies(store));
    warnings
}

fn wrong_cookies(store: &Store) -> Option<Warning> {
    let count = store.shared().metrics.wrong_cookies.flood(store.shared().clock.boot())?;
    Some(FindingCode::WrongCookies.warning(format!(
        "{count} requests within an hour had a wrong cookie, so a client may be guessing links: limit \
         the rate of requests in your proxy, or use a read key"
    )))
}

/// Says that expired volumes are kept until the clock is trusted, if there are any.
fn waiting_expiry(store: &Store) -> Option<Warning> {
    let shared = store.shared();
    let minutes = shared.clock_trust.remaining_wait().as_secs().div_ceil(60);
    let is_waiting = minutes > 0 && ReportTable::of(store).has_expired_by(shared.clock.wall_secs());
    is_waiting.then(|| {
        FindingCode::ExpiryWaits.warning(format!(
            "expired files are deleted in {}: after a start, the clock may not be set yet",
            counted(minutes, "minute")
        ))
    })
}

fn undelete_lapses(store: &Store) -> Option<Warning> {
    let dirs = store.data_dirs().iter();
    let volumes: BTreeSet<VolumeId> = dirs.flat_map(|dir| dir.space().trash().lapses()).collect();
    let first = volumes.first()?;
    Some(FindingCode::UndeleteGap.warning(format!(
        "some deleted files of {}, such as volume {first}, were not kept for --keep-deleted, and \
         cannot be undeleted",
        counted(volumes.len(), "volume")
    )))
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

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use dulse_shared::clock::Clock;

    use super::*;
    use crate::{
        disk::simulated::SimulatedDisk,
        store::test_store::{create_empty, open, put},
    };

    #[test]
    fn the_wait_after_a_boot_is_named_while_it_keeps_expired_files() {
        let clock = Clock::manual(1_795_305_600 * 1_000_000_000);
        let (store, _) = open(&SimulatedDisk::new(1), &clock);
        put(&create_empty(&store, "10m".parse().unwrap()), 1, 10);
        let after_minutes = |minutes| {
            clock.advance(Duration::from_mins(minutes));
            warnings(&store).pop().map(|warning| format!("{}: {}", warning.code, warning.sentence))
        };
        assert_eq!(after_minutes(5), None);
        let warning = after_minutes(15).unwrap();
        assert!(warning.starts_with("EXPIRY_WAITS: expired files are deleted in 40 minutes"));
        assert_eq!(after_minutes(40), None);
    }
}
