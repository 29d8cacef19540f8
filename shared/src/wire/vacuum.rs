//! Vacuums on a volume server's cluster port.

use serde::{Deserialize, Serialize};

use super::{JobReport, VolumeJob, job::covered};
use crate::{id::VolumeId, size::ByteSize};

/// `POST /admin/vacuum`: compacts volumes, with priority over routine work. Returns a
/// [`VacuumReport`] for those that qualify: writable, and with more garbage than the threshold.
#[derive(Clone, Copy, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct StartVacuum {
    /// The volume to vacuum; `None` for all volumes of the server.
    pub volume: Option<VolumeId>,
    /// The garbage ratio, from 0 to 1, above which a volume is compacted. `None` uses the server's setting.
    pub garbage_threshold: Option<f64>,
}

/// The response to `GET /admin/vacuum`: all volumes, or one with `?volume=ID`.
pub type VacuumReport = JobReport<VolumeVacuum>;

/// The vacuum status of one volume.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct VolumeVacuum {
    #[serde(flatten)]
    pub job: VolumeJob,
    pub last: Option<VacuumOutcome>,
}

impl VolumeVacuum {
    /// The totals of completed vacuums, as the command and the pages state them.
    pub fn summary<'a>(completed: impl IntoIterator<Item = &'a Self>) -> String {
        let mut compacted = Vec::new();
        let mut reclaimed_bytes = 0;
        for Self { job, last } in completed {
            if let Some(VacuumOutcome { before_bytes, after_bytes, error: None, .. }) = last {
                compacted.push(job);
                reclaimed_bytes += before_bytes.saturating_sub(*after_bytes);
            }
        }
        let volumes = covered(compacted.into_iter());
        format!("{volumes} compacted, {} reclaimed", ByteSize(reclaimed_bytes))
    }
}

/// The result of a vacuum.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct VacuumOutcome {
    /// When the vacuum ended, in Unix time.
    pub ended_at_secs: u64,
    /// The length of the volume file before the vacuum, in bytes.
    pub before_bytes: u64,
    /// The length of the volume file after the vacuum, in bytes.
    pub after_bytes: u64,
    /// Needles that were deleted because they had expired.
    pub expired: u64,
    /// Why the vacuum failed and left the volume unchanged; `None` on success.
    pub error: Option<String>,
}
