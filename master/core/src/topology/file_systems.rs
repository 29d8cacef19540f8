//! Identifies the file systems of the servers' data directories, so that each counts once.
//!
//! Servers in containers or on loopback addresses have hosts of their own, but share a kernel. So a
//! file system is a boot id and a device number.

use std::collections::HashMap;

use dulse_shared::{
    capacity::Work,
    id::ServerId,
    net::public_url::host_of,
    wire::{DirReport, DiskType},
};

use super::server::{VolumeServer, usable_bytes};

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum FileSystemId<'a> {
    Device {
        kernel: &'a str,
        device: u64,
    },
    /// A directory whose device is not reported, by its index.
    Dir(ServerId, usize),
}

/// The scope in which a server's device numbers are unique: its boot id, or else its host.
pub(crate) fn kernel_of(server: &VolumeServer) -> &str {
    server.details.boot_id.as_deref().unwrap_or_else(|| host_of(&server.url))
}

/// A server's data directories that have not failed, each with its index and its file system.
pub(crate) fn working_dirs(
    server: &VolumeServer,
) -> impl Iterator<Item = (usize, &DirReport, FileSystemId<'_>)> {
    let working = server.dirs.iter().enumerate().filter(|(_, dir)| dir.trouble.is_none());
    working.map(|(index, dir)| {
        let file_system = match server.file_systems.get(index) {
            Some(&device) => FileSystemId::Device { kernel: kernel_of(server), device },
            None => FileSystemId::Dir(server.id, index),
        };
        (index, dir, file_system)
    })
}

/// The servers with a working directory on each file system, once for each such directory.
pub(crate) fn users_by_file_system<'a>(
    servers: impl IntoIterator<Item = &'a VolumeServer>,
) -> HashMap<FileSystemId<'a>, Vec<ServerId>> {
    let mut users = HashMap::<_, Vec<_>>::new();
    for server in servers {
        for (_, _, file_system) in working_dirs(server) {
            users.entry(file_system).or_default().push(server.id);
        }
    }
    users
}

/// Each server's free bytes for new data, on disks of one type or of all. Directories on one file
/// system get equal shares of it.
pub(crate) fn free_shares<'a>(
    servers: impl IntoIterator<Item = &'a VolumeServer>,
    disk: Option<&DiskType>,
) -> Vec<(&'a VolumeServer, u64)> {
    let servers: Vec<&VolumeServer> = servers.into_iter().collect();
    let users = users_by_file_system(servers.iter().copied());
    let free_bytes = |server: &'a VolumeServer| {
        let dirs = working_dirs(server);
        let suited = dirs.filter(|(_, dir, _)| disk.is_none_or(|disk| dir.disk == *disk));
        let shares = suited.map(|(_, dir, file_system)| {
            usable_bytes(dir, Work::Placement) / users[&file_system].len() as u64
        });
        shares.fold(0, u64::saturating_add)
    };
    servers.iter().map(|server| (*server, free_bytes(server))).collect()
}

#[cfg(test)]
mod tests {
    use dulse_shared::{clock::BootTime, wire::Heartbeat};

    use super::*;
    use crate::{
        testing::{heartbeat, server},
        topology::{ServerDetails, Topology},
    };

    #[test]
    fn servers_with_their_own_addresses_share_a_file_system_if_they_share_a_kernel() {
        let mut topology = Topology::default();
        for (n, boot_id) in [(1, "a"), (2, "a"), (3, "b")] {
            let report = Heartbeat { url: format!("10.0.0.{n}:8080"), ..heartbeat(n, Vec::new()) };
            topology.receive(report, BootTime::default()).unwrap();
            topology.note_file_systems(server(n), vec![7]);
            let details = ServerDetails { boot_id: Some(boot_id.to_owned()), ..Default::default() };
            topology.note_details(server(n), details);
        }
        let shares = free_shares(topology.alive(), None);
        let shares: Vec<u64> = shares.iter().map(|(_, bytes)| *bytes).collect();
        assert_eq!(shares, [49 << 29, 49 << 29, 49 << 30]);
        assert_eq!(users_by_file_system(topology.alive()).len(), 2);
    }
}
