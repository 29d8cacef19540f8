//! What a volume server tells every master twice a second, and the answer.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{Condition, DiskType, Epoch, Incarnation, MasterReport, VolumeConfig};
use crate::{
    id::{ClusterId, Collection, LogIndex, ReplicaPlacement, ServerId, Ttl, VolumeId},
    traffic::Traffic,
};

/// `POST /heartbeat` on a master's cluster port.
///
/// Reports are numbered. A full one (`since` = 0) lists every volume; the others what changed
/// since the report `since`, which the master acknowledged.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Heartbeat {
    /// The server.
    pub server: ServerId,
    /// This run of it.
    pub incarnation: Incarnation,
    /// The cluster its directories belong to; none on the first start.
    pub cluster: Option<ClusterId>,
    /// The program's version.
    pub version: String,
    /// `host:port` of its public listener, for the cluster.
    pub url: String,
    /// The same for clients outside.
    pub public_url: String,
    /// `host:port` of its cluster listener.
    pub cluster_url: String,
    /// Its data center.
    pub data_center: String,
    /// Its rack.
    pub rack: String,
    /// The number of this report, from 1.
    pub seq: u64,
    /// The report this one builds on; 0 when it is full.
    pub since: u64,
    /// What clients need there; a server of the version before does not say.
    #[serde(default)]
    pub access: String,
    /// The data directories.
    pub dirs: Vec<DirReport>,
    /// Volumes that changed (in a full report: all).
    pub volumes: Vec<VolumeReport>,
    /// Volumes that are there no more.
    pub gone: Vec<VolumeId>,
    /// Volume files of no cluster, to be admitted; always all of them.
    pub foreign: Vec<ForeignVolume>,
    /// Volumes that have files there and cannot be served; always all of them, up to a limit.
    #[serde(default)]
    pub unserved: Vec<UnservedVolume>,
    /// What it noticed of its clock and its disks, before anything fails.
    #[serde(default)]
    pub warnings: Vec<Warning>,
    /// The highest needle key on its disks that the master follows, so that assign stays above it.
    pub max_key: u64,
    /// The server is about to stop: nothing new is to be sent there.
    pub stopping: bool,
    /// All requests for files so far.
    #[serde(default)]
    pub traffic: Traffic,
}

/// A data directory and the room it has.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DirReport {
    /// Its path on the server.
    pub dir: String,
    /// The kind of disk.
    pub disk: DiskType,
    /// Volumes it may hold: as told, or as many as have some room.
    pub max_volumes: u32,
    /// Volumes it holds, foreign ones included.
    pub volumes: u32,
    /// Size of its file system.
    pub total_bytes: u64,
    /// Free bytes of its file system.
    pub free_bytes: u64,
    /// The mark for free bytes below which no volume is created and none is assigned.
    #[serde(default)]
    pub min_free_bytes: u64,
    /// Free bytes are below that mark, or the directory cannot be used.
    pub is_low: bool,
    /// Why the directory cannot be used, if so: its volumes are then missing or only read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trouble: Option<String>,
}

/// One volume of a server.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct VolumeReport {
    /// The volume.
    pub id: VolumeId,
    /// Its collection.
    pub collection: Collection,
    /// Its replica placement.
    pub placement: ReplicaPlacement,
    /// Its ttl.
    pub ttl: Ttl,
    /// The kind of disk it lies on.
    pub disk: DiskType,
    /// The file system it lies on, by a number that tells those of one server apart.
    #[serde(default)]
    pub device: u64,
    /// The configuration that the server serves.
    pub epoch: Epoch,
    /// Length of the volume file in bytes. That of a coded volume holds no needle data.
    pub size_bytes: u64,
    /// Needles that can be read.
    pub live_needles: u64,
    /// Bytes of their records.
    pub live_bytes: u64,
    /// Needles that were overwritten or deleted since the last compaction.
    pub garbage_needles: u64,
    /// Bytes of records that nobody can read any more, tombstones included.
    pub garbage_bytes: u64,
    /// Compactions so far.
    pub compaction_revision: u16,
    /// Last write, in seconds since 1970; 0 if there was none.
    pub modified_at_secs: u64,
    /// The index of the next record: what is counted here are the records before it.
    #[serde(default)]
    pub log_end: LogIndex,
    /// A digest of the live needles: copies that counted the same records have the same.
    #[serde(default)]
    pub digest: u64,
    /// Whether some needles are known not to verify.
    #[serde(default)]
    pub has_bad_needles: bool,
    /// Whether it takes writes.
    pub condition: Condition,
    /// What failed or is damaged, if something is: a sentence.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trouble: Option<String>,
}

impl VolumeReport {
    /// Whether it never had a needle.
    pub fn was_never_written(&self) -> bool {
        (self.log_end, self.live_needles, self.garbage_needles) == (LogIndex::default(), 0, 0)
    }

    /// The length that the volume file has as a full replica.
    pub fn logical_bytes(&self) -> u64 {
        self.size_bytes.max(self.live_bytes.saturating_add(self.garbage_bytes))
    }

    /// Bytes of the volume file that belong to no needle: its superblock.
    pub fn overhead_bytes(&self) -> u64 {
        self.size_bytes.saturating_sub(self.live_bytes).saturating_sub(self.garbage_bytes)
    }
}

/// Something that somebody should look at.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Warning {
    /// A stable word for programs.
    pub code: String,
    /// What it is and what to do: a sentence.
    pub sentence: String,
}

/// A volume that has files on a server, which cannot serve it. Its id is taken.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct UnservedVolume {
    /// The id in the files' names.
    pub id: VolumeId,
    /// The collection in the files' names.
    pub collection: Collection,
    /// Why, and what to do: a sentence.
    pub reason: String,
}

/// Unserved volumes in one report at most: more are of the same kind.
pub const MAX_UNSERVED: usize = 1_000;
/// Characters of a sentence in a report at most.
const MAX_SENTENCE_CHARS: usize = 400;

/// A sentence short enough for a report.
pub fn bounded_sentence(text: &str) -> String {
    match text.char_indices().nth(MAX_SENTENCE_CHARS) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

/// A volume file that no cluster has claimed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ForeignVolume {
    /// The id in its file name.
    pub id: VolumeId,
    /// The collection in its file name.
    pub collection: Collection,
    /// From its superblock.
    pub placement: ReplicaPlacement,
    /// From its superblock.
    pub ttl: Ttl,
    /// The kind of disk it lies on.
    pub disk: DiskType,
    /// Needles that live.
    pub live_needles: u64,
    /// Its records were written by dulse: it may be a volume of this cluster that lost its sidecar.
    #[serde(default)]
    pub is_own: bool,
}

/// A master's answer.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct HeartbeatAnswer {
    /// The cluster.
    pub cluster: ClusterId,
    /// Whether this master leads.
    pub is_leader: bool,
    /// The report this master now builds on; 0 asks for a full one.
    pub acknowledged: u64,
    /// The size at which a volume is full, in bytes.
    pub volume_size_limit_bytes: u64,
    /// Configurations newer than those reported, those of admitted volumes among them.
    pub configs: Vec<VolumeConfig>,
    /// Foreign volumes that stay out, and why.
    pub refused: Vec<RefusedVolume>,
    /// Volumes that the server reported and that were deleted: their files are of no use.
    #[serde(default)]
    pub deleted: Vec<VolumeId>,
    /// Copies that are not needed any more, each by the epoch that the server reported.
    #[serde(default)]
    pub surplus: Vec<(VolumeId, Epoch)>,
    /// The master's wall time, in nanoseconds since 1970; 0 if it does not say.
    #[serde(default)]
    pub wall_ns: u64,
    /// All masters, the one that answers among them.
    #[serde(default)]
    pub masters: Vec<MasterReport>,
    /// The master does not follow needle keys from this one on: somebody made them up.
    #[serde(default)]
    pub keys_below: Option<u64>,
    /// The server may read volumes that have copies elsewhere for [`LEASE`] from when it sent the
    /// heartbeat; the leader alone says so.
    #[serde(default)]
    pub has_lease: bool,
}

/// The duration of the read lease. A server uses nine tenths of it, to allow for clock drift.
pub const LEASE: Duration = Duration::from_secs(3);

/// A foreign volume that was not admitted.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RefusedVolume {
    /// The volume.
    pub id: VolumeId,
    /// Why, and what to do.
    pub reason: String,
}

impl DirReport {
    /// The part of its file system that is in use, in percent.
    pub fn used_percent(&self) -> u64 {
        let used = self.total_bytes.saturating_sub(self.free_bytes);
        used.saturating_mul(100).checked_div(self.total_bytes).unwrap_or(0)
    }
}
