//! A server's gauges: the composition of its volume files, its read-only volumes by reason, free
//! space, and clock skew.
//!
//! They are computed on each scrape. Live, garbage and overhead bytes add up to the length of all
//! volume files. There are series per directory, reason and master, but never per volume.

use dulse_shared::{
    net::metrics::{Metrics, encode_family, encode_gauge},
    wire::{Condition, VolumeReport},
};
use prometheus_client::encoding::DescriptorEncoder;

use crate::store::Store;

/// Registers the gauges of a server.
pub(crate) fn register(metrics: &Metrics, store: Store) {
    metrics.compute(move |encoder| encode(encoder, &store));
}

fn encode(encoder: &mut DescriptorEncoder, store: &Store) -> std::fmt::Result {
    let reports = store.reports();
    let dirs = store.dirs();
    let sum = |of: fn(&VolumeReport) -> u64| signed(reports.iter().map(of).sum());
    let help = "Size of live needles";
    encode_gauge(encoder, "live_bytes", help, sum(|report| report.live_bytes))?;
    let help = "Size of overwritten and deleted needles, which a vacuum reclaims";
    encode_gauge(encoder, "garbage_bytes", help, sum(|report| report.garbage_bytes))?;
    let help = "Bytes in volume files that belong to no needle, such as the tombstones that a vacuum has kept, excluding preallocated zeros";
    encode_gauge(encoder, "overhead_bytes", help, sum(VolumeReport::overhead_bytes))?;
    let read_only = Condition::ALL.into_iter().filter(|condition| !condition.is_assigned());
    let count = |condition| reports.iter().filter(|r| r.condition == condition).count() as u64;
    let read_only = read_only.map(|c| (c.word().to_owned(), signed(count(c))));
    let help = "Volumes on this server that accept no new files, by `reason`";
    encode_family(encoder, "store_volumes_read_only", help, "reason", read_only)?;
    let clocks = store.shared().clock_trust.differences();
    let help = "A master's clock minus this server's, by `master`; beyond a minute, expired data \
                is not deleted";
    encode_family(encoder, "clock_difference_seconds", help, "master", clocks)?;
    let free = dirs.iter().zip(store.data_dirs());
    let free = free.map(|(report, dir)| (report.dir.clone(), signed(dir.free_bytes())));
    let help = "Free disk space, by `dir`; 0 if the directory was missing at startup";
    encode_family(encoder, "disk_free_bytes", help, "dir", free)?;
    let trash = dirs
        .iter()
        .zip(store.data_dirs())
        .map(|(report, dir)| (report.dir.clone(), signed(dir.space().trash().purgeable_bytes())));
    let help = "Size of the deleted volumes, shards and files in the trash, by `dir`";
    encode_family(encoder, "trash_bytes", help, "dir", trash)?;
    let kept = dirs.iter().map(|dir| (dir.dir.clone(), signed(dir.min_free_bytes)));
    let help = "The effective --min-free-space, by `dir`";
    encode_family(encoder, "disk_min_free_bytes", help, "dir", kept)
}

fn signed(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}
