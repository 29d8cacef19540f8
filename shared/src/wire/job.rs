//! The status of a volume server's background jobs.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::{
    id::{Collection, VolumeId},
    plural::counted,
};

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum JobPhase {
    /// No job is queued or running.
    Idle,
    /// A job is queued.
    Waiting,
    Running,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum JobKind {
    /// Reads and verifies the whole volume.
    Scrub,
    /// Copies the live needles into a new file.
    Vacuum,
}

/// The progress of a running job.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct JobProgress {
    pub kind: JobKind,
    pub volume: VolumeId,
    pub done_bytes: u64,
    pub total_bytes: u64,
    /// When the job started, in Unix time.
    pub started_at_secs: u64,
    /// Whether an operator requested the job.
    pub is_asked_for: bool,
}

impl JobProgress {
    pub fn percent(&self) -> u64 {
        self.done_bytes.saturating_mul(100).checked_div(self.total_bytes).unwrap_or(0)
    }
}

/// The scrub or vacuum status of one volume.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct VolumeJob {
    pub volume: VolumeId,
    pub collection: Collection,
    pub phase: JobPhase,
    /// The bytes that the running job has processed.
    pub done_bytes: u64,
    pub total_bytes: u64,
    /// The number of jobs that have finished or failed since the server started.
    pub completed: u64,
}

/// Counts the volumes that jobs have covered, and their replicas if those are more.
pub(super) fn covered<'a>(jobs: impl Iterator<Item = &'a VolumeJob>) -> String {
    let replicas: Vec<VolumeId> = jobs.map(|job| job.volume).collect();
    let volumes = BTreeSet::from_iter(&replicas).len();
    if volumes == replicas.len() {
        return counted(volumes, "volume");
    }
    format!("{} ({})", counted(volumes, "volume"), counted(replicas.len(), "replica"))
}

/// The response to a request that starts or polls jobs.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct JobReport<W> {
    /// The job status of each volume, sorted by volume id.
    pub volumes: Vec<W>,
}

impl JobKind {
    /// The job's name for display.
    pub const fn as_word(self) -> &'static str {
        match self {
            Self::Scrub => "scrub",
            Self::Vacuum => "vacuum",
        }
    }
}
