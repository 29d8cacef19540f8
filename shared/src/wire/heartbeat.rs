//! The heartbeat that a volume server sends to every master twice a second, and its response.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{Condition, DiskType, Epoch, Incarnation, MasterReport, VolumeConfig};
use crate::{
    id::{ClusterId, Collection, LogIndex, ReplicaPlacement, ServerId, Ttl, VolumeId},
    traffic::Traffic,
};

/// A volume server's periodic report: `POST /heartbeat` on a master's cluster port.
///
/// Reports are numbered. A full report (`since` = 0) lists every volume. An incremental one lists
/// the changes since the report `since`, which the master has acknowledged.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Heartbeat {
    pub server: ServerId,
    pub incarnation: Incarnation,
    /// The cluster that the server's directories belong to; `None` on the first start.
    pub cluster: Option<ClusterId>,
    pub version: String,
    /// The `host:port` of the server's public listener, as used within the cluster.
    pub url: String,
    /// The server's address for external clients.
    pub public_url: String,
    /// The `host:port` of the server's cluster listener.
    pub cluster_url: String,
    pub data_center: String,
    pub rack: String,
    /// The sequence number of this report, starting at 1.
    pub seq: u64,
    /// The sequence number of the report that this incremental report builds on; 0 for a full
    /// report.
    pub since: u64,
    /// A summary of the server's client access settings, which must match the master's. Older
    /// servers omit it.
    #[serde(default)]
    pub access: String,
    pub dirs: Vec<DirReport>,
    /// The volumes that changed, or all in a full report.
    pub volumes: Vec<VolumeReport>,
    /// The volumes that were removed since the base report.
    pub gone: Vec<VolumeId>,
    /// Volume files that belong to no cluster and await admission. Every report has the full list.
    pub foreign: Vec<ForeignVolume>,
    /// Volumes whose files exist but cannot be served, up to [`MAX_UNSERVED`]. Every report has the
    /// full list.
    #[serde(default)]
    pub unserved: Vec<UnservedVolume>,
    /// Early warnings about the server's clock and disks.
    #[serde(default)]
    pub warnings: Vec<Warning>,
    /// The server's highest needle key below [`HeartbeatAnswer::keys_below`], so that the master
    /// assigns only higher ones.
    pub max_key: u64,
    /// Whether the server is shutting down, and so must get no new fid assignments.
    pub stopping: bool,
    /// Cumulative request counters.
    #[serde(default)]
    pub traffic: Traffic,
}

/// A data directory and its capacity.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DirReport {
    /// The directory's path on the server.
    pub dir: String,
    pub disk: DiskType,
    /// The maximum number of volumes in the directory: configured, or derived from the disk's size.
    pub max_volumes: u32,
    /// The number of volumes in the directory, including foreign ones.
    pub volumes: u32,
    /// The size of the directory's file system.
    pub total_bytes: u64,
    /// The free space of the directory's file system.
    pub free_bytes: u64,
    /// The free space that the file system keeps for root or for itself. It is not in `free_bytes`.
    #[serde(default)]
    pub withheld_bytes: u64,
    /// The directory's reserve. With less free space than this, no volumes are created and no fids
    /// are assigned.
    #[serde(default)]
    pub min_free_bytes: u64,
    /// Whether free space is below the reserve, or the directory is unusable.
    pub is_low: bool,
    /// Why the directory is unusable, if it is. Its volumes are then missing or read-only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trouble: Option<String>,
}

/// A server's report on its replica of one volume.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct VolumeReport {
    pub id: VolumeId,
    pub collection: Collection,
    pub placement: ReplicaPlacement,
    pub ttl: Ttl,
    pub disk: DiskType,
    /// Identifies the volume's file system among those of the same server.
    #[serde(default)]
    pub device: u64,
    /// The epoch of the configuration that the server is using.
    pub epoch: Epoch,
    /// The length of the volume file in bytes. The file of an erasure-coded volume holds no needle
    /// data.
    pub size_bytes: u64,
    /// Needles that are neither deleted nor overwritten.
    pub live_needles: u64,
    /// The total size of the live needles' records.
    pub live_bytes: u64,
    /// Needles that were overwritten or deleted since the last compaction.
    pub garbage_needles: u64,
    /// The total size of obsolete records, including tombstones.
    pub garbage_bytes: u64,
    /// The number of compactions so far.
    pub compaction_revision: u16,
    /// The Unix time of the last write; 0 if there was none.
    pub modified_at_secs: u64,
    /// The index of the next record. The counters in this report cover the records before it.
    #[serde(default)]
    pub log_end: LogIndex,
    /// A digest of the live needles. Replicas with the same `log_end` must have the same digest.
    #[serde(default)]
    pub digest: u64,
    /// Whether any needle is known to be corrupt.
    #[serde(default)]
    pub has_bad_needles: bool,
    pub condition: Condition,
    /// A message that describes the failure or damage, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trouble: Option<String>,
}

impl VolumeReport {
    /// Whether no needle was ever written to the volume.
    pub fn was_never_written(&self) -> bool {
        (self.log_end, self.live_needles, self.garbage_needles) == (LogIndex::default(), 0, 0)
    }

    /// The length that the volume file would have as a full replica, even if the volume is
    /// erasure-coded.
    pub fn logical_bytes(&self) -> u64 {
        self.size_bytes.max(self.live_bytes.saturating_add(self.garbage_bytes))
    }

    /// The bytes of the volume file that belong to no needle, which are those of its superblock and of
    /// the tombstones that a vacuum has kept.
    pub fn overhead_bytes(&self) -> u64 {
        self.size_bytes.saturating_sub(self.live_bytes).saturating_sub(self.garbage_bytes)
    }
}

/// A condition that needs an operator's attention.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Warning {
    /// A stable, machine-readable code.
    pub code: String,
    /// A message with the cause and the remedy.
    pub sentence: String,
}

/// A volume whose files a server has but cannot serve. Its id must not be reused.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct UnservedVolume {
    /// The volume id in the files' names.
    pub id: VolumeId,
    /// The collection in the files' names.
    pub collection: Collection,
    /// A message with the cause and the remedy.
    pub reason: String,
}

/// The maximum number of unserved volumes in a heartbeat, which bounds its size. Further ones are
/// likely to have the same cause.
pub const MAX_UNSERVED: usize = 1_000;
const MAX_SENTENCE_CHARS: usize = 400;

/// Truncates a message to bound the size of a report.
pub fn bounded_sentence(text: &str) -> String {
    match text.char_indices().nth(MAX_SENTENCE_CHARS) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

/// A volume file that no cluster has claimed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ForeignVolume {
    /// The volume id in the file's name.
    pub id: VolumeId,
    /// The collection in the file's name.
    pub collection: Collection,
    /// The replication in the volume's superblock.
    pub placement: ReplicaPlacement,
    /// The TTL in the volume's superblock.
    pub ttl: Ttl,
    pub disk: DiskType,
    pub live_needles: u64,
    /// Whether dulse wrote the volume's records. If so, it may be a volume of this cluster that
    /// lost its sidecar.
    #[serde(default)]
    pub is_own: bool,
}

/// A master's response to a [`Heartbeat`].
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct HeartbeatAnswer {
    pub cluster: ClusterId,
    pub is_leader: bool,
    /// The sequence number to use as the next `since`. 0 requests a full report.
    pub acknowledged: u64,
    /// The size at which a volume is full, in bytes.
    pub volume_size_limit_bytes: u64,
    /// The volume configurations that are newer than those that the server reported, including
    /// those of newly admitted volumes.
    pub configs: Vec<VolumeConfig>,
    pub refused: Vec<RefusedVolume>,
    /// Reported volumes that the cluster has deleted, so that the server discards their files.
    #[serde(default)]
    pub deleted: Vec<VolumeId>,
    /// The master's clock, in Unix nanoseconds; 0 if it is omitted.
    #[serde(default)]
    pub wall_ns: u64,
    /// All masters, including this one.
    #[serde(default)]
    pub masters: Vec<MasterReport>,
    /// The bound on needle keys that the master may have assigned. It ignores reported keys at or
    /// above this.
    #[serde(default)]
    pub keys_below: Option<u64>,
    /// Whether the server may serve reads of replicated volumes for [`LEASE`], counted from when it
    /// sent the heartbeat. Only the leader grants this.
    #[serde(default)]
    pub has_lease: bool,
}

/// The duration of the read lease. A server uses nine tenths of it, to allow for clock drift.
pub const LEASE: Duration = Duration::from_secs(3);

/// A foreign volume file that the masters did not admit to the cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RefusedVolume {
    pub id: VolumeId,
    /// A message with the cause and the remedy.
    pub reason: String,
}

impl DirReport {
    /// The size of the directory's file system, without the space that it withholds.
    pub const fn offered_bytes(&self) -> u64 {
        self.total_bytes.saturating_sub(self.withheld_bytes)
    }

    pub const fn used_bytes(&self) -> u64 {
        self.offered_bytes().saturating_sub(self.free_bytes)
    }

    /// The percentage of the directory's file system that is in use, as `df` calculates it.
    pub fn used_percent(&self) -> u64 {
        self.used_bytes().saturating_mul(100).checked_div(self.offered_bytes()).unwrap_or(0)
    }

    /// How many more full volumes fit above the reserve, and within `max_volumes`.
    pub fn further_volumes(&self, volume_bytes: u64) -> u64 {
        let slots = u64::from(self.max_volumes.saturating_sub(self.volumes));
        let spare_bytes = self.free_bytes.saturating_sub(self.min_free_bytes);
        spare_bytes.checked_div(volume_bytes).map_or(slots, |fitting| fitting.min(slots))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn dir() -> DirReport {
        DirReport {
            dir: "/data".to_owned(),
            disk: DiskType::default(),
            max_volumes: 50_000,
            volumes: 2,
            total_bytes: 250 << 30,
            free_bytes: 60 << 30,
            withheld_bytes: 170 << 30,
            min_free_bytes: 2 << 30,
            is_low: false,
            trouble: None,
        }
    }

    #[test]
    fn the_space_that_a_file_system_withholds_is_not_used() {
        assert_eq!(dir().used_bytes(), 20 << 30);
        assert_eq!(dir().used_percent(), 25);
    }

    #[test]
    fn further_volumes_need_both_space_and_a_slot() {
        assert_eq!(dir().further_volumes(2 << 30), 29);
        assert_eq!(DirReport { max_volumes: 8, ..dir() }.further_volumes(2 << 30), 6);
    }
}
