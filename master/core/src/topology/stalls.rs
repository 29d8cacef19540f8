//! Which disks of volume servers have stalled, and whether they are taken out of service.
//!
//! A server reports the replicas on such a disk as failed, so failover and repair need no rule for it.

use std::time::Duration;

use dulse_protocol::{disk_progress::SLOW_LIMIT, heartbeat::DiskState};
use dulse_shared::{
    id::{ServerId, VolumeId},
    wire::FindingCode,
};

use super::{Topology, VolumeServer};

impl Topology {
    /// Whether a server has stalled disks that it should take out of service. If most disks of the cluster are
    /// slow at once they are overloaded, and slow uploads are better than none.
    pub(crate) fn avoids_stalled_disks(&self, server: ServerId) -> bool {
        let is_slow = |disk: &&DiskState| {
            disk.is_stalled || Duration::from_millis(disk.waited_ms) >= SLOW_LIMIT
        };
        let slow = || self.alive().flat_map(|it| &it.disks).filter(is_slow).count();
        let all = || self.alive().map(|it| it.dirs.len()).sum();
        self.server(server).is_some_and(|it| it.disks.iter().any(|disk| disk.is_stalled))
            && slow() * 2 <= all()
    }
}

impl VolumeServer {
    /// Whether all its disks hang. An earlier release says so only by a warning.
    pub fn is_stalled(&self) -> bool {
        match self.disks.is_empty() {
            true => self.warnings.iter().any(|it| it.code == FindingCode::DiskStalled.as_str()),
            false => self.disks.iter().all(|disk| disk.hangs),
        }
    }

    pub(crate) fn hung_disks(&self) -> usize {
        self.disks.iter().filter(|disk| disk.hangs).count()
    }

    /// Whether it has a replica of the volume on a disk that hangs.
    pub(crate) fn has_hung_replica(&self, id: VolumeId) -> bool {
        let is_on = |device| self.volumes.get(&id).is_some_and(|report| report.device == device);
        self.disks.iter().any(|disk| disk.hangs && is_on(disk.device))
    }
}

#[cfg(test)]
mod tests {
    use dulse_shared::clock::BootTime;

    use super::*;
    use crate::testing::{heartbeat, server};

    #[test]
    fn a_stalled_disk_is_avoided_unless_most_are_slow() {
        let mut topology = Topology::default();
        for n in 1..=3 {
            topology.receive(heartbeat(n, Vec::new()), BootTime::default()).unwrap();
        }
        topology.note_disks(server(1), vec![DiskState { is_stalled: true, ..Default::default() }]);
        assert_eq!([1, 2].map(|n| topology.avoids_stalled_disks(server(n))), [true, false]);
        topology.note_disks(server(2), vec![DiskState { waited_ms: 2_000, ..Default::default() }]);
        assert!(!topology.avoids_stalled_disks(server(1)));
    }
}
