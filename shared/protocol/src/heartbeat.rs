//! The heartbeat that a volume server sends to every master, and its response.
//!
//! Each embeds the released message, which cannot gain fields. New ones go into [`ServerFacts`] and [`Orders`].

use dulse_shared::{
    id::VolumeId,
    wire::{
        CatalogPosition, Epoch, FeatureLevel, Heartbeat, HeartbeatAnswer, Problem, RunToken,
        Timeline,
    },
};
use serde::{Deserialize, Serialize};

use crate::{
    disk_progress::DiskStatus,
    marks::{CommitReport, VolumeMark},
    replicas::{SetAsideReplica, SurplusReplica},
};

/// `POST` on a master's cluster port. Takes a [`HeartbeatRequest`], and returns a [`HeartbeatReply`].
pub const ROUTE: &str = "/v2/heartbeat";

/// Why a volume server stops when a response acknowledges a report that it never sent. The program then begins a new run.
pub const REVERTED: &str =
    "this server was reverted to a snapshot with its memory, and must start again";

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct HeartbeatRequest {
    pub report: Heartbeat,
    pub facts: ServerFacts,
}

#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ServerFacts {
    /// For the listed volumes of which it is the first member.
    pub commits: Vec<CommitReport>,
    /// All its stale replicas, each with the epoch of the mark that it was tested against.
    pub stale: Vec<(VolumeId, Epoch)>,
    pub set_aside: Vec<SetAsideReplica>,
    /// The highest timeline that it has stored.
    pub timeline: Timeline,
    /// The generation of the last token that it knows the roster to have had.
    pub generation: u64,
    /// That token, and those that it has drawn since.
    pub tokens: Vec<u64>,
    /// At feature level 4, the volumes whose files are older than those that it had.
    pub outdated_volumes: Vec<VolumeId>,
    /// While it is refused: its volumes of which a member was found to have every record.
    pub redundant_volumes: Vec<VolumeId>,
    /// Whether a master of its process keeps its files in a data directory.
    pub is_beside_master: bool,
    /// The device number of each directory.
    pub file_systems: Vec<u64>,
    /// The running kernel, within which those numbers are unique.
    pub boot_id: Option<String>,
    /// For each directory. The trash does not count as free.
    pub free_bytes: Vec<u64>,
    /// For each directory that has not failed.
    pub disks: Vec<DiskState>,
    pub trash_bytes: u64,
    pub certificate_expires_at_secs: Option<u64>,
    /// Whether each client gets the host of its own request in the public URL.
    pub follows_request_host: bool,
    /// The latest position that a leader has sent it.
    pub catalog_position: Option<CatalogPosition>,
}

/// The [progress](crate::disk_progress) of one directory's disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct DiskState {
    /// As in the reports of its volumes.
    pub device: u64,
    pub is_stalled: bool,
    /// The stall has reached its second step.
    pub hangs: bool,
}

impl DiskState {
    pub fn new(device: u64, status: DiskStatus) -> Self {
        let is_stalled = status >= DiskStatus::Stalled;
        Self { device, is_stalled, hangs: status == DiskStatus::Hung }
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
    /// Of the volumes that get a configuration, and after a full report, of all.
    pub marks: Vec<VolumeMark>,
    /// From feature level 5 on, it replaces the list in the answer.
    pub surplus_replicas: Vec<SurplusReplica>,
    /// Surplus replicas that go to the trash only if the member has every record. They have a list of their own,
    /// because earlier releases would discard a tail that looks uncommitted.
    pub surplus_if_contained: Vec<SurplusReplica>,
    pub feature_level: FeatureLevel,
    pub timeline: Timeline,
    /// Whether full volumes are coded without `--erasure-coding`, if the master knows.
    pub codes_by_default: Option<bool>,
    /// The server's token in the roster.
    pub run_token: Option<RunToken>,
    /// Why the master cannot call this server, although it can call others.
    pub unreachable: Option<String>,
    /// For the server to store, so that a rollback of the masters is noticed.
    pub catalog_position: Option<CatalogPosition>,
}

/// Why a master does not accept a server. Each has a message with the remedy.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Refusal {
    OtherCluster(String),
    /// The same, but the server has volumes and the master has none. The master may have lost its directory, so the
    /// server must keep running for a recovery.
    EmptyMaster(String),
    /// Its data must not be served: it runs on a copy of a directory, or beside a stray master.
    MustNotServe(String),
}

/// Why a master has no [`HeartbeatResponse`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum HeartbeatError {
    Refused(Refusal),
    /// The server only tries again.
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
