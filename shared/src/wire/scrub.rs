//! Scrubs on a volume server's cluster port.

use serde::{Deserialize, Serialize};

use super::{JobReport, VolumeJob, job::covered};
use crate::{
    id::{NeedleKey, VolumeId},
    plural::counted,
    size::ByteSize,
};

/// `POST /admin/scrub`: verifies volumes on disk, with priority over routine work. Returns a [`ScrubReport`]
/// for them. If a scrub of a volume is already queued or running, no second one is started.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StartScrub {
    /// The volume to scrub; `None` for all volumes of the server.
    pub volume: Option<VolumeId>,
}

/// The response to `GET /admin/scrub`: all volumes, or one with `?volume=ID`.
pub type ScrubReport = JobReport<VolumeScrub>;

/// The scrub status of one volume.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct VolumeScrub {
    #[serde(flatten)]
    pub job: VolumeJob,
    /// The Unix time at which the last scrub completed; 0 if none has.
    pub completed_at_secs: u64,
    /// The findings of the last scrub, up to a limit.
    pub findings: Vec<ScrubFinding>,
    /// The number of further findings that are not listed in `findings`.
    pub more_findings: u64,
    /// How many of the findings were repaired since.
    #[serde(default)]
    pub repaired: u64,
    /// Whether the scrub has just ended, and other replicas may still repair its findings.
    #[serde(default)]
    pub is_repairing: bool,
}

impl VolumeScrub {
    pub const fn corrupt_records(&self) -> u64 {
        (self.findings.len() as u64).saturating_add(self.more_findings)
    }

    /// The totals of completed scrubs, as the command and the pages state them.
    pub fn summary<'a>(completed: impl IntoIterator<Item = &'a Self>) -> String {
        let completed = Vec::from_iter(completed);
        let sum = |figure: fn(&Self) -> u64| completed.iter().copied().map(figure).sum::<u64>();
        let volumes = covered(completed.iter().map(|scrub| &scrub.job));
        let read = ByteSize(sum(|scrub| scrub.job.total_bytes));
        let verdict = match (sum(Self::corrupt_records), sum(|scrub| scrub.repaired)) {
            (0, _) => "no errors".to_owned(),
            (corrupt, 0) => counted(corrupt, "corrupt record"),
            (corrupt, repaired) => {
                format!("{}, {repaired} repaired", counted(corrupt, "corrupt record"))
            }
        };
        format!("{volumes}, {read} read: {verdict}")
    }
}

/// A corrupt region of a volume file.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ScrubFinding {
    /// The offset of the corrupt record.
    pub offset: u64,
    /// The key of the needle that the corruption makes unreadable; `None` if no live needle is
    /// affected.
    pub key: Option<NeedleKey>,
    /// The needle's fid, if the record's header still matches it.
    pub fid: Option<String>,
    pub reason: String,
}
