//! The findings of an assessment, and the verdict that follows from them.

use dulse_shared::wire::{Condition, Warning};
use serde::{Deserialize, Serialize};

use crate::{
    finding::{Finding, Verdict},
    volume_layout::VolumeStatus,
};

/// The verdict and why.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Health {
    /// That of the most severe finding.
    pub(crate) verdict: Verdict,
    /// What the verdict means for those who use the cluster.
    pub(crate) summary: String,
    /// The most severe first. Empty if the cluster is healthy.
    pub(crate) findings: Vec<Finding>,
}

impl Health {
    pub(super) fn of(mut findings: Vec<Finding>, has_single_replicas: bool) -> Self {
        findings.sort_by_key(|finding| std::cmp::Reverse(finding.verdict));
        let verdict = findings.first().map_or(Verdict::Healthy, |finding| finding.verdict);
        let summary = match verdict {
            Verdict::Healthy if has_single_replicas => {
                "Uploads, reads and deletes work. Some volumes have a single replica, and would be lost with their disk."
            }
            Verdict::Healthy => {
                "Uploads, reads and deletes work, and every volume has all its replicas."
            }
            Verdict::AtRisk => "All data is readable, but the findings below need attention.",
            Verdict::Unavailable => "Some data cannot currently be read or written.",
        };
        Self { verdict, summary: summary.to_owned(), findings }
    }
}

/// The findings and notices collected so far.
#[derive(Default)]
pub(super) struct Report {
    pub(super) findings: Vec<Finding>,
    pub(super) notices: Vec<Warning>,
}

impl Report {
    pub(super) fn find(
        &mut self,
        verdict: Verdict,
        code: &'static str,
        sentence: impl Into<String>,
    ) {
        self.findings.push(Finding::new(verdict, code, sentence));
    }

    pub(super) fn notice(&mut self, code: &str, sentence: impl Into<String>) {
        self.notices.push(Warning { code: code.to_owned(), sentence: sentence.into() });
    }
}

/// The verdict and the finding code for a volume's status. `None` for those that are part of normal
/// operation.
pub(crate) const fn severity(status: VolumeStatus) -> Option<(Verdict, &'static str)> {
    match status {
        VolumeStatus::Writable
        | VolumeStatus::Closed
        | VolumeStatus::Creating
        | VolumeStatus::Stopping => None,
        VolumeStatus::Behind => Some((Verdict::AtRisk, "VOLUME_BEHIND")),
        VolumeStatus::MissingCopies => Some((Verdict::AtRisk, "VOLUME_UNDER_REPLICATED")),
        VolumeStatus::OnServer(condition) => match condition {
            Condition::LowSpace | Condition::NoRoom => Some((Verdict::AtRisk, "LOW_SPACE")),
            Condition::Corrupt => Some((Verdict::AtRisk, "VOLUME_CORRUPT")),
            Condition::Damaged => Some((Verdict::AtRisk, "VOLUME_DAMAGED")),
            Condition::Failed => Some((Verdict::AtRisk, "VOLUME_FAILED")),
            _ => None,
        },
        VolumeStatus::Diverged => Some((Verdict::AtRisk, "VOLUME_DIVERGED")),
        VolumeStatus::OtherKind => Some((Verdict::Unavailable, "VOLUME_OTHER_KIND")),
        VolumeStatus::NotThere => Some((Verdict::Unavailable, "VOLUME_MISSING")),
        VolumeStatus::ServerGone => Some((Verdict::Unavailable, "VOLUME_UNAVAILABLE")),
    }
}
