//! The heartbeat that a volume server sends to every master, and its response.

use serde::{Deserialize, Serialize};

use crate::{
    disk::progress::DiskStatus,
    id::VolumeId,
    net::{
        access::{AccessReport, Protections},
        trust::TrustedClients,
    },
    wire::{
        CatalogPosition, Epoch, FeatureLevel, Heartbeat, HeartbeatAnswer, Problem, RunToken,
        Timeline,
        corruption::CorruptReplica,
        marks::{CommitReport, VolumeMark},
        pending_copies::CopyState,
        replicas::{SetAsideReplica, SurplusReplica},
        verification::{Verification, VerificationOrders},
    },
};

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct HeartbeatRequest {
    pub report: Heartbeat,
    pub facts: ServerFacts,
}

#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ServerFacts {
    /// The committed log positions of the reported volumes of which this server is the first
    /// member.
    pub commits: Vec<CommitReport>,
    /// All of the server's stale replicas, each with the epoch of the mark that it was compared
    /// with.
    pub stale: Vec<(VolumeId, Epoch)>,
    pub set_aside: Vec<SetAsideReplica>,
    /// The server's replicas that have corrupt needles.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub corrupt: Vec<CorruptReplica>,
    /// The volumes whose replica has a lasting read error, and so cannot be copied. Releases up to 0.4.0
    /// do not send them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unreadable: Vec<VolumeId>,
    /// The volumes that the server is vacuuming.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub vacuumed: Vec<VolumeId>,
    /// The number of corrupt needles that this run has repaired from other replicas.
    pub repaired_needles: u64,
    /// The volumes that the uploads in progress will fill.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub filling: Vec<VolumeId>,
    /// The copies that the server receives, or that have recently failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub copies: Option<Vec<CopyState>>,
    /// The ordered verifications that this server runs or has run. Releases up to 0.4.0 send `None`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub verifications: Option<Vec<Verification>>,
    /// The volumes that have records in the server's trash. `None` unless the server knows that it is
    /// being drained.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trashed: Option<Vec<VolumeId>>,
    /// The highest timeline (branch of the masters' history) that the server has stored.
    pub timeline: Timeline,
    /// The roster generation of the latest token that the server knows the masters to have recorded
    /// for it.
    pub generation: u64,
    /// The tokens by which the server proves its identity: the latest that it knows to be in the
    /// masters' roster, and those that it has generated since.
    pub tokens: Vec<u64>,
    /// The volumes whose files are older than those that the server previously had, according to
    /// a directory of feature level 4.
    pub outdated_volumes: Vec<VolumeId>,
    /// Whether the server's directories are from before marks, so that only its token shows whether
    /// they are current.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub predates_marks: bool,
    /// While the masters refuse this server: the volumes for which a member was found to have every
    /// record of this server's replica.
    pub redundant_volumes: Vec<VolumeId>,
    /// Whether a master in the same process keeps its files in one of the server's data
    /// directories.
    pub is_beside_master: bool,
    /// The id of each data directory's storage pool, which is usually its device number.
    pub file_systems: Vec<u64>,
    /// The boot id of the running kernel, within which the device numbers in `file_systems` are
    /// unique.
    pub boot_id: Option<String>,
    /// The free space of each data directory. The trash does not count as free.
    pub free_bytes: Vec<u64>,
    /// The disk state of each data directory that has not failed.
    pub disks: Vec<DiskState>,
    pub trash_bytes: u64,
    pub certificate_expires_at_secs: Option<u64>,
    /// Whether the server's public URL takes its host from each client's own request.
    pub follows_request_host: bool,
    /// The latest S3 catalog position that a leader has sent to the server.
    pub catalog_position: Option<CatalogPosition>,
    #[serde(skip_serializing_if = "AccessReport::is_empty")]
    pub access: AccessReport,
}

/// The [progress](crate::disk::progress) of one data directory's disk, as reported in a heartbeat.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct DiskState {
    /// The disk's device number, as in the reports of its volumes.
    pub device: u64,
    pub is_stalled: bool,
    /// Whether the disk is hung, which is the second stage of a stall.
    pub hangs: bool,
    /// Whether the disk makes progress, but each sync takes over a second.
    pub is_slow: bool,
}

impl DiskState {
    pub fn new(device: u64, status: DiskStatus) -> Self {
        let is_stalled = status >= DiskStatus::Stalled;
        Self { device, is_stalled, hangs: status == DiskStatus::Hung, is_slow: false }
    }

    pub fn status(&self) -> DiskStatus {
        if self.hangs {
            DiskStatus::Hung
        } else if self.is_stalled {
            DiskStatus::Stalled
        } else {
            DiskStatus::Working
        }
    }
}

pub type HeartbeatReply = Result<HeartbeatResponse, Refusal>;

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct HeartbeatResponse {
    pub answer: HeartbeatAnswer,
    pub orders: Orders,
}

#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Orders {
    /// The marks (acknowledged log positions) of the volumes that get a configuration in this
    /// response. After a full report, the marks of all the server's volumes.
    pub marks: Vec<VolumeMark>,
    /// The replicas that their volumes no longer need.
    pub surplus_replicas: Vec<SurplusReplica>,
    /// Surplus replicas that go to the trash only if the named member has all their records.
    pub surplus_if_contained: Vec<SurplusReplica>,
    /// `None` leaves the earlier orders in force.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub verify: Option<VerificationOrders>,
    /// Whether the server is being drained, and is to report [`ServerFacts::trashed`].
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_draining: bool,
    pub feature_level: FeatureLevel,
    pub timeline: Timeline,
    /// Whether full volumes are erasure-coded when `--erasure-coding` is not given; `None` if the
    /// master does not know.
    pub codes_by_default: Option<bool>,
    /// The identity token that the masters' roster has for this server.
    pub run_token: Option<RunToken>,
    /// Why the master cannot connect to this server, although it can connect to others.
    pub unreachable: Option<String>,
    /// The S3 catalog's position, which the server stores so that a rollback of the masters can be
    /// detected.
    pub catalog_position: Option<CatalogPosition>,
    /// The master's applied Raft index. A server that joins, moves or is forgotten changes it, so
    /// the list of servers need not be fetched while it stays.
    pub applied_index: Option<u64>,
    /// The leader's `--trusted-clients`. Other masters send `None`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trusted_clients: Option<TrustedClients>,
    /// Whether `trusted_clients` is a default, which a server behind a proxy narrows.
    pub is_trust_implicit: bool,
    /// This master's own protections. One applies to a volume server once every master has it.
    pub protections: Protections,
    /// This master's `--keep-deleted`.
    pub keep_deleted_secs: u64,
}

/// Why a master does not accept a volume server. Each variant holds a message with the remedy.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Refusal {
    OtherCluster(String),
    /// The server belongs to another cluster, but it has volumes and the master has none. The
    /// master may have lost its directory, so the server must keep running for a recovery.
    EmptyMaster(String),
    /// The server's data must not be served: it runs on a copy of a data directory, or beside a
    /// stray master.
    MustNotServe(String),
}

/// Why a master responds to a heartbeat with an error instead of a [`HeartbeatResponse`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum HeartbeatError {
    Refused(Refusal),
    /// The heartbeat failed without the server being refused, so the server just tries again.
    Failed(Problem),
}

impl From<Refusal> for HeartbeatError {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<Problem> for HeartbeatError {
    fn from(problem: Problem) -> Self {
        Self::Failed(problem)
    }
}
