//! What the disks of the running volume servers hold: live data, garbage, trash and free space.

use std::collections::{BTreeMap, HashMap};

use dulse_shared::wire::inventory::{DiskUsage, ServerUsage, Usage};
use serde::Serialize;

use crate::{
    cluster::Cluster,
    topology::{VolumeServer, host_of, working_dirs},
};

/// The cluster's disk usage, with what only the pages need.
#[derive(Serialize)]
pub struct DiskUsageView {
    #[serde(flatten)]
    pub usage: DiskUsage,
    /// The total size of the servers' file systems, without the space that they withhold.
    #[serde(skip)]
    size_bytes: u64,
}

/// One segment of the disk usage bar, which is 1,000 units wide.
pub struct Segment {
    pub name: &'static str,
    pub bytes: u64,
    pub start: u128,
    pub width: u128,
}

impl DiskUsageView {
    pub fn of(cluster: &Cluster) -> Self {
        let survey = cluster.coding.survey();
        cluster.read(|_, topology| {
            let alive = topology.sorted_by_location(|server| server.is_alive);
            let mut total = Usage { free_bytes: free_bytes(&alive), ..Usage::default() };
            let size_bytes =
                sum_file_systems(&alive, |server, index| server.dirs[index].offered_bytes());
            let free_by_host = free_bytes_by_host(&alive);
            let mut servers = Vec::new();
            for server in alive {
                let usage =
                    usage_of(server, survey.shard_bytes.get(&server.id).copied().unwrap_or(0));
                total.live_bytes = total.live_bytes.saturating_add(usage.live_bytes);
                total.garbage_bytes = total.garbage_bytes.saturating_add(usage.garbage_bytes);
                total.trash_bytes = total.trash_bytes.saturating_add(usage.trash_bytes);
                let machine_free_bytes = free_by_host.get(host_of(&server.url)).copied();
                servers.push(ServerUsage {
                    address: server.url.clone(),
                    machine_free_bytes,
                    usage,
                });
            }
            Self { usage: DiskUsage { total, servers }, size_bytes }
        })
    }

    /// The segments of the cluster's disk usage bar. They cover the whole file systems, as each
    /// server's bar does.
    pub fn segments(&self) -> [Segment; 5] {
        let Usage { live_bytes, garbage_bytes, trash_bytes, free_bytes } = self.usage.total;
        let known = [live_bytes, garbage_bytes, trash_bytes, free_bytes];
        let parts = [
            ("Live", live_bytes),
            ("Garbage", garbage_bytes),
            ("Other", known.into_iter().fold(self.size_bytes, u64::saturating_sub)),
            ("Trash", trash_bytes),
            ("Free", free_bytes),
        ];
        let total: u128 = parts.iter().map(|(_, bytes)| u128::from(*bytes)).sum();
        let mut end = 0;
        parts.map(|(name, bytes)| {
            let start = end;
            let width = (u128::from(bytes) * 1_000).div_ceil(total.max(1));
            end += width;
            Segment { name, bytes, start, width }
        })
    }
}

fn usage_of(server: &VolumeServer, shard_bytes: u64) -> Usage {
    let mut live_bytes = shard_bytes;
    let mut garbage_bytes = 0_u64;
    for report in server.volumes.values() {
        // A stub's needle figures describe the data in the shards, so count its file size
        // instead.
        if report.logical_bytes() > report.size_bytes {
            live_bytes = live_bytes.saturating_add(report.size_bytes);
        } else {
            live_bytes = live_bytes.saturating_add(report.live_bytes);
            garbage_bytes = garbage_bytes.saturating_add(report.garbage_bytes);
        }
    }
    let trash_bytes = server.details.trash_bytes;
    Usage { live_bytes, garbage_bytes, trash_bytes, free_bytes: free_bytes(&[server]) }
}

fn free_bytes_by_host<'a>(servers: &[&'a VolumeServer]) -> BTreeMap<&'a str, u64> {
    let mut machines = BTreeMap::<&str, Vec<&VolumeServer>>::new();
    for server in servers {
        machines.entry(host_of(&server.url)).or_default().push(server);
    }
    machines.into_iter().map(|(host, servers)| (host, free_bytes(&servers))).collect()
}

fn free_bytes(servers: &[&VolumeServer]) -> u64 {
    sum_file_systems(servers, |server, index| {
        server.details.free_bytes.get(index).copied().unwrap_or(server.dirs[index].free_bytes)
    })
}

/// Adds up `figure` over the servers' working data directories, each given by its index.
/// Directories on one file system count once.
fn sum_file_systems(servers: &[&VolumeServer], figure: fn(&VolumeServer, usize) -> u64) -> u64 {
    let mut by_file_system = HashMap::new();
    for server in servers {
        for (index, _, file_system) in working_dirs(server) {
            by_file_system.insert(file_system, figure(server, index));
        }
    }
    by_file_system.into_values().fold(0, u64::saturating_add)
}
