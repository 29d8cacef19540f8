//! The findings of an assessment, and the verdict that follows from them.

use dulse_master_raft::finding::{Finding, Verdict};
use dulse_shared::wire::{
    Condition, FindingCode, pending_copies::PendingCopies, status::HealthState,
};
use serde::{Deserialize, Serialize};

use crate::volume_layout::VolumeStatus;

/// The cluster's health verdict, and the findings that caused it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Health {
    /// The verdict of the most severe finding.
    pub verdict: Verdict,
    /// One or two sentences on what the verdict means for the cluster's users.
    pub(crate) summary: String,
    /// The findings, most severe first. Empty if the cluster is healthy.
    pub findings: Vec<Finding>,
}

/// The redundancy of the least protected volume.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Redundancy {
    None,
    WithinMachine,
    AcrossMachines,
}

impl Redundancy {
    pub(super) fn of(single_replicas: usize, tolerated_machines: Option<usize>) -> Self {
        match tolerated_machines {
            _ if single_replicas > 0 => Self::None,
            Some(0) => Self::WithinMachine,
            _ => Self::AcrossMachines,
        }
    }
}

impl Health {
    /// The number of findings with this code.
    pub fn count(&self, code: FindingCode) -> usize {
        self.findings.iter().filter(|finding| finding.is(code)).count()
    }

    /// The health as pages and commands show it.
    pub fn state(&self) -> HealthState {
        state_of(self.verdict, &self.findings)
    }

    pub(super) fn of(mut findings: Vec<Finding>, redundancy: Redundancy) -> Self {
        findings.sort_by_key(|finding| (std::cmp::Reverse(finding.verdict), finding.in_progress));
        let verdict = findings.first().map_or(Verdict::Healthy, |finding| finding.verdict);
        let summary = match state_of(verdict, &findings) {
            HealthState::Healthy if redundancy == Redundancy::None => {
                "Uploads, reads and deletes work. Some volumes have a single replica, and would be lost with their disk."
            }
            HealthState::Healthy if redundancy == Redundancy::WithinMachine => {
                "Uploads, reads and deletes work, and every volume has all its replicas. Some volumes would be lost with their machine."
            }
            HealthState::Healthy => {
                "Uploads, reads and deletes work, and every volume has all its replicas."
            }
            HealthState::InProgress => {
                "All data is readable, and the work in progress needs no operator."
            }
            HealthState::Starting => "The cluster's health is not known yet.",
            HealthState::AtRisk => "All data is readable, but the findings below need attention.",
            HealthState::Unavailable => "Some data cannot currently be read or written.",
        };
        Self { verdict, summary: summary.to_owned(), findings }
    }
}

fn state_of(verdict: Verdict, findings: &[Finding]) -> HealthState {
    HealthState::of(verdict == Verdict::Unavailable, findings.iter().map(Finding::summary))
}

/// The findings and notices collected so far.
#[derive(Default)]
pub(super) struct Report {
    pub(super) findings: Vec<Finding>,
    pub(super) notices: Vec<Finding>,
    pub(super) private_notices: Vec<Finding>,
    /// The figures of the pending copies. A finding about a blocked copy removes their time left.
    pub(super) pending: PendingCopies,
}

impl Report {
    pub(super) fn add(&mut self, finding: Finding) {
        match finding.verdict {
            Verdict::Healthy => self.notices.push(finding),
            Verdict::AtRisk | Verdict::Unavailable => self.findings.push(finding),
        }
    }

    pub(super) fn find(&mut self, code: FindingCode, sentence: impl Into<String>) {
        self.add(Finding::new(code, sentence));
    }

    pub(super) fn extend(&mut self, findings: impl IntoIterator<Item = Finding>) {
        findings.into_iter().for_each(|finding| self.add(finding));
    }
}

/// The finding code for a volume's status. `None` for a status that is part of normal operation.
pub(crate) const fn finding_code(status: VolumeStatus) -> Option<FindingCode> {
    match status {
        VolumeStatus::Writable
        | VolumeStatus::Closed
        | VolumeStatus::Creating
        | VolumeStatus::Stopping => None,
        VolumeStatus::Behind => Some(FindingCode::VolumeBehind),
        VolumeStatus::MissingCopies => Some(FindingCode::VolumeUnderReplicated),
        VolumeStatus::OnServer(condition) => match condition {
            Condition::LowSpace | Condition::NoRoom => Some(FindingCode::LowSpace),
            Condition::Corrupt => Some(FindingCode::VolumeCorrupt),
            Condition::Damaged => Some(FindingCode::VolumeDamaged),
            Condition::Failed => Some(FindingCode::VolumeFailed),
            _ => None,
        },
        VolumeStatus::Diverged => Some(FindingCode::VolumeDiverged),
        VolumeStatus::Stale => Some(FindingCode::VolumeStale),
        VolumeStatus::OtherKind => Some(FindingCode::VolumeOtherKind),
        VolumeStatus::NotThere => Some(FindingCode::VolumeMissing),
        VolumeStatus::ServerGone => Some(FindingCode::VolumeUnavailable),
    }
}
