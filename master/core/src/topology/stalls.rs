//! How the [status](DiskStatus) of the volume servers' disks affects placement and failover.
//!
//! A stalled disk is only the last choice for new data: its replicas stay members, and its space
//! counts. A replica on a hung disk leaves its volume like a dead server's, but only if another
//! replica's disk works. A slow disk is the last choice like a stalled one, and otherwise counts as
//! working.

use dulse_shared::{
    disk::progress::DiskStatus,
    id::VolumeId,
    net::heartbeat::DiskState,
    wire::{Condition, DiskType, VolumeConfig},
};

use super::{Topology, VolumeServer, has_healthy_replica};

impl Topology {
    /// Whether a volume must wait for `server`, whose disk hangs, because no other replica can take
    /// its place.
    pub(crate) fn waits_for_disk(&self, config: &VolumeConfig, server: &VolumeServer) -> bool {
        let has_failed = server.volumes.get(&config.id).is_none_or(|report| {
            matches!(report.condition, Condition::Damaged | Condition::Failed | Condition::Deleted)
        });
        let can_go_on = |other: &VolumeServer| {
            other.is_alive
                && other.judge_disk_of(config.id, DiskState::status) == DiskStatus::Working
                && has_healthy_replica(other, config.id)
                && !other.is_stale(config)
        };
        config.has_member(server.id)
            && !has_failed
            && !config.holders().filter_map(|holder| self.server(holder.server)).any(can_go_on)
    }
}

impl VolumeServer {
    /// Whether all of the server's disks are stalled or hung.
    pub fn is_stalled(&self) -> bool {
        self.best_disk(DiskState::status) > DiskStatus::Working
    }

    /// The number of the server's disks that are stalled or hung.
    pub(crate) fn stalled_disks(&self) -> usize {
        self.disks.iter().filter(|disk| disk.is_stalled).count()
    }

    pub(crate) fn hung_disks(&self) -> usize {
        self.disks.iter().filter(|disk| disk.hangs).count()
    }

    /// Whether the server's replica of the volume is on a hung disk, or would be if it had one.
    pub(crate) fn has_hung_replica(&self, id: VolumeId) -> bool {
        self.disk_of(id) == DiskStatus::Hung
    }

    /// The status of the disk that holds the server's replica of the volume, or of its best disk if
    /// it has none. A slow disk counts as stalled.
    pub(crate) fn disk_of(&self, id: VolumeId) -> DiskStatus {
        self.judge_disk_of(id, status_for_uploads)
    }

    /// The status of the disk on which the server would create a replica. A slow disk counts as
    /// stalled.
    pub(crate) fn disk_for_new_replica(&self, disk: &DiskType) -> DiskStatus {
        let dirs = self.dirs.iter().zip(&self.file_systems);
        let usable = dirs
            .filter(|(dir, _)| dir.disk == *disk && !dir.is_low && dir.volumes < dir.max_volumes);
        let statuses = usable.map(|(_, device)| self.status_of(*device, status_for_uploads));
        statuses.min().unwrap_or_else(|| self.best_disk(status_for_uploads))
    }

    /// The directories whose disks are slow. A stalled disk has its own finding, and is left out.
    pub(crate) fn slow_dirs(&self) -> impl Iterator<Item = &str> {
        let is_slow = |device: u64| {
            self.disks.iter().any(|disk| disk.device == device && disk.is_slow && !disk.is_stalled)
        };
        let dirs = self.dirs.iter().zip(&self.file_systems);
        dirs.filter(move |(_, device)| is_slow(**device)).map(|(dir, _)| dir.dir.as_str())
    }

    fn judge_disk_of(&self, id: VolumeId, judge: Judge) -> DiskStatus {
        if self.disks.iter().all(|disk| judge(disk) == DiskStatus::Working) {
            return DiskStatus::Working;
        }
        let report = self.volumes.get(&id);
        report.map_or_else(|| self.best_disk(judge), |report| self.status_of(report.device, judge))
    }

    fn status_of(&self, device: u64, judge: Judge) -> DiskStatus {
        self.disks.iter().find(|disk| disk.device == device).map(judge).unwrap_or_default()
    }

    fn best_disk(&self, judge: Judge) -> DiskStatus {
        self.disks.iter().map(judge).min().unwrap_or_default()
    }
}

/// Derives a disk's status from its report.
type Judge = fn(&DiskState) -> DiskStatus;

fn status_for_uploads(disk: &DiskState) -> DiskStatus {
    disk.status().max(if disk.is_slow { DiskStatus::Stalled } else { DiskStatus::Working })
}

#[cfg(test)]
mod tests {
    use dulse_master_raft::cluster_state::{ClusterState, Command};
    use dulse_shared::{
        clock::BootTime,
        wire::{Incarnation, VolumeReport},
    };

    use super::*;
    use crate::testing::{heartbeat, plain_layout, report, server, volume};

    #[test]
    fn a_volume_goes_on_without_a_hung_replica_only_if_another_member_s_disk_works() {
        let layout = plain_layout();
        let placement = "001".parse().unwrap();
        let mut state = ClusterState::default();
        state.apply(&Command::CreateVolumes {
            collection: layout.collection,
            placement,
            ttl: layout.ttl,
            disk: layout.disk,
            members: vec![vec![(server(1), Incarnation(1)), (server(2), Incarnation(1))]],
        });
        let replica = VolumeReport { placement, ..report(1) };
        let mut topology = Topology::default();
        for n in 1..=3 {
            topology.receive(heartbeat(n, vec![replica.clone()]), BootTime::default()).unwrap();
        }
        let waits = |topology: &Topology| {
            let hung = topology.server(server(1)).unwrap();
            topology.waits_for_disk(state.volume(volume(1)).unwrap(), hung)
        };
        topology.note_disks(server(1), vec![DiskState::new(replica.device, DiskStatus::Hung)]);
        assert!(!waits(&topology));
        let slow = DiskState { device: replica.device, is_slow: true, ..DiskState::default() };
        topology.note_disks(server(2), vec![slow]);
        assert!(!waits(&topology), "a slow disk works");
        topology.note_disks(server(2), vec![DiskState::new(replica.device, DiskStatus::Stalled)]);
        assert!(waits(&topology), "the third server is no member");
        topology.note_disks(server(2), Vec::new());
        topology.declare_dead(server(2), Incarnation(1));
        assert!(waits(&topology));
    }
}
