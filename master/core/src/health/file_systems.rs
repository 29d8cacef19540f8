//! Whether a backup is on a file system that holds a volume server's data, and so would be lost with that data.
//!
//! Paths and host names differ between containers. A kernel's boot id and its device numbers do not.

use dulse_shared::wire::status::{FileSystem, SharedFileSystem};

use crate::{cluster::Cluster, topology::Topology};

/// Finds a volume server that stores data on `file_system`. A server that is down counts too,
/// because its data is still there.
pub fn shared_with(topology: &Topology, file_system: &FileSystem) -> Option<SharedFileSystem> {
    let FileSystem { boot_id, devices } = file_system;
    let neighbours = topology.servers().filter(|it| it.details.boot_id.as_ref() == Some(boot_id));
    let dirs = neighbours.flat_map(|server| {
        let dirs = server.dirs.iter().zip(&server.file_systems);
        dirs.filter(|(_, device)| devices.contains(device)).map(move |(dir, _)| (server, dir))
    });
    let (server, dir) = dirs.max_by_key(|(_, dir)| dir.min_free_bytes)?;
    Some(SharedFileSystem { server: server.url.clone(), reserve_bytes: dir.min_free_bytes })
}

/// Whether a backup should be recorded as sharing a file system with the data.
pub(super) fn is_shared(cluster: &Cluster, file_system: Option<&FileSystem>) -> bool {
    file_system.is_some_and(|it| cluster.read(|_, topology| shared_with(topology, it).is_some()))
}

#[cfg(test)]
mod tests {
    use dulse_shared::{
        clock::BootTime,
        wire::{DirReport, Heartbeat},
    };

    use super::*;
    use crate::{
        testing::{dir, heartbeat, server},
        topology::ServerDetails,
    };

    #[test]
    fn a_device_is_shared_only_within_one_kernel_and_has_its_largest_reserve() {
        let mut topology = Topology::default();
        for (number, boot_id, reserves) in
            [(1, "a", [10, 99]), (2, "a", [20, 5]), (3, "b", [70, 70])]
        {
            let dirs = reserves.map(|min_free_bytes| DirReport { min_free_bytes, ..dir(8, 0) });
            let report = Heartbeat { dirs: dirs.into(), ..heartbeat(number, Vec::new()) };
            topology.receive(report, BootTime::default()).unwrap();
            topology.note_file_systems(server(number), vec![7, 8]);
            let details = ServerDetails { boot_id: Some(boot_id.to_owned()), ..Default::default() };
            topology.note_details(server(number), details);
        }
        let reserve = |boot_id: &str, devices: &[u64]| {
            let file_system = FileSystem { boot_id: boot_id.to_owned(), devices: devices.into() };
            shared_with(&topology, &file_system).map(|shared| shared.reserve_bytes)
        };
        assert_eq!(reserve("a", &[7]), Some(20));
        assert_eq!(reserve("a", &[6, 8]), Some(99));
        assert_eq!(reserve("a", &[6]), None);
        assert_eq!(reserve("c", &[7]), None, "identical machines have identical device numbers");
    }
}
